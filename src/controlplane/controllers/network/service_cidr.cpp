// The ServiceCIDR controller: marks ServiceCIDRs ready, and blocks a deletion that would leave an
// address outside all ranges.
#include "controller.hpp"
#include "network/ip_address_plan.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kServiceCidrFinalizer = "networking.k8s.io/service-cidr-finalizer";
constexpr Duration kDeletionGracePeriod = 10s;  // until no server allocates from the range

class ServiceCidrController final : public LoopController {
 public:
  explicit ServiceCidrController(Context context) : LoopController(context, "service-cidr") {
    // A new ServiceCIDR or a released address may unblock a deletion.
    const auto terminating = [this](auto) {
      return all_where(ranges_, [](ServiceCIDR range) { return range.deleting(); });
    };
    watches<ServiceCIDR>(terminating);
    watches<IPAddress>(terminating, when::created_or_deleted);
    on_delete(ranges_, [this](ServiceCIDR range) { deleting_since_.erase(range.uid()); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const Ptr<ServiceCIDR> range = ranges_.get(key);
    if (!range) co_return outcome;
    if (range->deleting()) co_return co_await finalize(range);
    if (range->has_finalizer(kServiceCidrFinalizer)) {
      SKIFF_CO_CHECK(
          co_await set_ready(range, "True", "", "Kubernetes Service CIDR is ready", &outcome));
    } else {
      SKIFF_CO_CHECK(co_await ranges_.add_finalizer(range, kServiceCidrFinalizer, &outcome));
    }
    co_return outcome;
  }

 private:
  Task<Result<void>> set_ready(const Ptr<ServiceCIDR>& range, const char* ready, const char* reason,
                               const char* message, Outcome* outcome) const {
    Document status(range->status());
    set_condition(status.edit(), {"Ready", ready, reason, message}, now());
    return ranges_.store_status(range, std::move(status), outcome);
  }

  Task<Result<Outcome>> finalize(Ptr<ServiceCIDR> range) {
    Outcome outcome;
    if (!range->has_finalizer(kServiceCidrFinalizer)) co_return outcome;
    // Not from deletionTimestamp, which is in the future if the clock has been set back since.
    const TimePoint current = context_.env.clock->now();
    const TimePoint since = deleting_since_.try_emplace(range->uid(), current).first->second;
    if (!can_delete(*range, ranges_.list(), addresses_.list())) {
      outcome.pending = true;
      SKIFF_CO_CHECK(
          co_await set_ready(range, "False", "Terminating",
                             "There are still IPAddresses referencing the ServiceCIDR, please "
                             "remove them or create a new ServiceCIDR",
                             &outcome));
      co_return outcome;
    }
    const Duration left = since + kDeletionGracePeriod - current;
    if (left > Duration::zero()) {
      outcome.requeue_after = left;
      co_return outcome;
    }
    SKIFF_CO_CHECK(co_await ranges_.remove_finalizer(range, kServiceCidrFinalizer, &outcome));
    co_return outcome;
  }

  CachedResource<ServiceCIDR> ranges_ = reconciles<ServiceCIDR>();
  CachedResource<IPAddress> addresses_ = resource<IPAddress>();
  std::map<std::string, TimePoint> deleting_since_;  // by UID
};

}  // namespace

std::unique_ptr<Controller> make_service_cidr(Context context, const Options& /*options*/) {
  return std::make_unique<ServiceCidrController>(context);
}

}  // namespace skiff::controllers
