// The CertificateSigningRequest (CSR) cleaner: deletes CSRs an hour after a decision, or after a
// day if still pending or unsigned.
#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {
namespace {

constexpr std::chrono::hours kDecidedTtl{1};
constexpr std::chrono::hours kPendingTtl{24};

WallTime expires_at(const api::Object& request) {
  const bool has_certificate = !request["status"]["certificate"].as_string().empty();
  WallTime end = created_at(request) + kPendingTtl;
  for (const Value& c : request["status"]["conditions"].items()) {
    const auto since =
        time_of(c.has("lastUpdateTime") ? c["lastUpdateTime"] : c["lastTransitionTime"]);
    const bool waits = c["type"].as_string() == "Approved" && !has_certificate;
    if (since) end = *since + (waits ? kPendingTtl : kDecidedTtl);
  }
  return end;
}

class CertificateCleaner final : public LoopController {
 public:
  explicit CertificateCleaner(Context context)
      : LoopController(context), requests_(informer(kSigningRequests)) {}

  std::string_view name() const override { return "csrcleaner"; }

  void watch(WorkQueue& queue) override {
    requests_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
      if (current) queue.add(current->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr request = requests_.get(key);
    if (!request || request->deleting()) co_return outcome;
    const WallTime end = expires_at(*request);
    if (now() <= end) {
      outcome.requeue_after = end - now() + 1s;
      co_return outcome;
    }
    SKIFF_CO_CHECK(co_await remove(kSigningRequests, request));
    outcome.removed(requests_, *request);
    co_return outcome;
  }

 private:
  Informer& requests_;
};

}  // namespace

std::unique_ptr<Controller> make_certificate_cleaner(Context context, const Options&) {
  return std::make_unique<CertificateCleaner>(context);
}

}  // namespace skiff::controllers
