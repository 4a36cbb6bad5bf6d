// The ServiceCIDR controller: marks ServiceCIDRs ready, and blocks a deletion that would leave an
// address outside all ranges.
#include "controller.hpp"
#include "network/ip_address_plan.hpp"
#include "network/network.hpp"

namespace skiff::controllers {
namespace {

const Ref kServiceCidrs{"networking.k8s.io", "v1", "servicecidrs"};
constexpr const char* kFinalizer = "networking.k8s.io/service-cidr-finalizer";
constexpr Duration kSettleDelay = 10s;  // until every server has stopped to take addresses from it

std::vector<ObjectPtr> all_of(const Informer& informer) {
  std::vector<ObjectPtr> out;
  for (const auto& [key, object] : informer.all()) out.push_back(object);
  return out;
}

class ServiceCidrController final : public LoopController {
 public:
  explicit ServiceCidrController(Context context)
      : LoopController(context),
        ranges_(informer(kServiceCidrs)),
        addresses_(informer(kIpAddresses)) {}

  std::string_view name() const override { return "service-cidr"; }

  void watch(WorkQueue& queue) override {
    // A new ServiceCIDR or a released address may unblock a deletion.
    const auto inspect_leaving = [this, &queue] {
      for (const auto& [key, range] : ranges_.all()) {
        if (range->deleting()) queue.add(key);
      }
    };
    ranges_.add_handler(
        [this, &queue, inspect_leaving](const ObjectPtr& previous, const ObjectPtr& current) {
          if (previous && (!current || current->uid() != previous->uid())) {
            deleting_since_.erase(previous->uid());
          }
          if (current) queue.add(current->key());
          inspect_leaving();
        });
    addresses_.add_handler([inspect_leaving](const ObjectPtr& previous, const ObjectPtr& current) {
      if (!previous || !current) inspect_leaving();
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr range = ranges_.get(key);
    if (!range) co_return outcome;
    if (range->deleting()) co_return co_await remove_finalizer(range);
    if (!has_finalizer(*range)) {
      Value document = range->root();
      document.member("metadata").member("finalizers").push_back(kFinalizer);
      const auto written = co_await update(kServiceCidrs.at(key), std::move(document));
      if (!written) co_return written.error();
      outcome.wrote(ranges_, **written);
      co_return outcome;
    }
    co_return co_await report(range, "True", "", "Kubernetes Service CIDR is ready");
  }

 private:
  static bool has_finalizer(const api::Object& range) {
    const auto finalizers = range.metadata()["finalizers"].items();
    return std::find(finalizers.begin(), finalizers.end(), Value(kFinalizer)) != finalizers.end();
  }

  Task<Result<Outcome>> report(ObjectPtr range, std::string status, std::string reason,
                               std::string message) {
    Outcome outcome;
    Value new_status = (*range)["status"];
    set_condition(new_status, make_condition("Ready", status, reason, message, now()));
    const Result<void> stored =
        co_await store_status(ranges_, range, std::move(new_status), &outcome);
    if (!stored) co_return stored.error();
    co_return outcome;
  }

  Task<Result<Outcome>> remove_finalizer(ObjectPtr range) {
    Outcome outcome;
    if (!has_finalizer(*range)) co_return outcome;
    if (!can_delete(*range, all_of(ranges_), all_of(addresses_))) {
      co_return co_await report(range, "False", "Terminating",
                                "There are still IPAddresses referencing the ServiceCIDR, please "
                                "remove them or create a new ServiceCIDR");
    }
    // Not from deletionTimestamp, which is in the future if the clock has been set back since.
    const TimePoint current = context_.env.clock->now();
    const TimePoint since = deleting_since_.try_emplace(range->uid(), current).first->second;
    const Duration left = since + kSettleDelay - current;
    if (left > Duration::zero()) {
      outcome.requeue_after = left;
      co_return outcome;
    }
    Value document = range->root();
    auto& finalizers = document.member("metadata").member("finalizers").mutable_items();
    std::erase(finalizers, Value(kFinalizer));
    const auto written = co_await update(kServiceCidrs.at(range->key()), std::move(document));
    if (!written && written.error().code != Code::not_found) co_return written.error();
    if (written) outcome.removed(ranges_, *range);
    co_return outcome;
  }

  Informer& ranges_;
  Informer& addresses_;
  std::map<std::string, TimePoint> deleting_since_;  // by UID
};

}  // namespace

std::unique_ptr<Controller> make_service_cidr(Context context, const Options& /*options*/) {
  return std::make_unique<ServiceCidrController>(context);
}

}  // namespace skiff::controllers
