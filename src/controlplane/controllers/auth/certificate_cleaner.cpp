// The CertificateSigningRequest (CSR) cleaner: deletes CSRs an hour after a decision, or after a
// day if still pending or unsigned.
#include "auth/certificate_plan.hpp"
#include "controller.hpp"

namespace skiff::controllers {
namespace {

constexpr std::chrono::hours kDecidedTtl{1};
constexpr std::chrono::hours kPendingTtl{24};

WallTime expires_at(Csr request) {
  WallTime end = created_at(request) + kPendingTtl;
  for (const auto c : request.status().conditions()) {
    const auto since =
        time_of(c.last_update_time().empty() ? c.last_transition_time() : c.last_update_time());
    const bool waits = c.type() == "Approved" && request.status().certificate().empty();
    if (since) end = *since + (waits ? kPendingTtl : kDecidedTtl);
  }
  return end;
}

class CertificateCleaner final : public LoopController {
 public:
  explicit CertificateCleaner(Context context)
      : LoopController(context), requests_(resource<Csr>()) {}

  std::string_view name() const override { return "csrcleaner"; }

  void watch(WorkQueue& queue) override {
    requests_.add_handler([&queue](const auto&, const auto& current) {
      if (current) queue.add(current->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto request = requests_.get(key);
    if (!request || request->deleting()) co_return outcome;
    const WallTime end = expires_at(*request);
    if (now() <= end) {
      outcome.requeue_after = end - now() + 1s;
      co_return outcome;
    }
    SKIFF_CO_CHECK(co_await requests_.remove(request, &outcome));
    co_return outcome;
  }

 private:
  CachedResource<Csr> requests_;
};

}  // namespace

std::unique_ptr<Controller> make_certificate_cleaner(Context context, const Options&) {
  return std::make_unique<CertificateCleaner>(context);
}

}  // namespace skiff::controllers
