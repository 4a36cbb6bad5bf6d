// The controllers that delete expired certificate requests and bootstrap tokens.
#include "auth/bootstrap_tokens.hpp"
#include "auth/certificate_plan.hpp"
#include "controller.hpp"
#include "skiff/api/feature_gates.hpp"

namespace skiff::controllers {
namespace {

constexpr std::chrono::hours kDecidedTtl{1};
constexpr std::chrono::hours kPendingTtl{24};

// A CertificateSigningRequest is kept for an hour after a decision, or for a day if it is still
// pending or unsigned.
std::optional<WallTime> expires_at(Csr request) {
  constexpr std::chrono::seconds kRounding{1};  // timestamps are rounded down
  if (request.status().conditions().empty()) return created_at(request) + kPendingTtl + kRounding;
  std::optional<WallTime> first;
  for (const auto c : request.status().conditions()) {
    const auto since =
        time_of(c.last_update_time().empty() ? c.last_transition_time() : c.last_update_time());
    if (!since || (c.type() != "Approved" && c.type() != "Denied" && c.type() != "Failed"))
      continue;
    const bool waits = c.type() == "Approved" && request.status().certificate().empty();
    keep_earliest(first, *since + (waits ? kPendingTtl : kDecidedTtl) + kRounding);
  }
  return first;
}

// KEP-4317.
std::optional<WallTime> expires_at(api::certificatesv1::PodCertificateRequest request) {
  return created_at(request) + 15min;
}

std::optional<WallTime> expires_at(corev1::Secret token) {
  const std::string expiration = bootstrap_token_field(token, "expiration");
  if (expiration.empty()) return std::nullopt;
  // An unparsable expiration counts as expired, as in authentication.
  return time_of(expiration).value_or(WallTime{});
}

template <class T>
class Cleaner final : public LoopController {
 public:
  Cleaner(Context context, const char* name)
      : LoopController(context, name), objects_(reconciles<T>()) {}
  Cleaner(Context context, const char* name, CachedResource<T> objects)
      : LoopController(context, name), objects_(reconciles(objects)) {}

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const Ptr<T> object = objects_.get(key);
    if (!object || object->deleting()) co_return outcome;
    const std::optional<WallTime> end = expires_at(*object);
    if (!end) co_return outcome;
    if (now() < *end) {
      outcome.requeue_after = *end - now();
      co_return outcome;
    }
    SKIFF_CO_CHECK(co_await objects_.remove(object, &outcome));
    co_return outcome;
  }

 private:
  CachedResource<T> objects_;
};

}  // namespace

std::unique_ptr<Controller> make_certificate_cleaner(Context context, const Options&) {
  return std::make_unique<Cleaner<Csr>>(context, "csrcleaner");
}

std::unique_ptr<Controller> make_pod_certificate_cleaner(Context context, const Options&) {
  if (!api::feature_enabled("PodCertificateRequest")) return nullptr;
  return std::make_unique<Cleaner<api::certificatesv1::PodCertificateRequest>>(
      context, "podcertificaterequest-cleaner");
}

std::unique_ptr<Controller> make_token_cleaner(Context context, const Options&) {
  return std::make_unique<Cleaner<corev1::Secret>>(context, "tokencleaner",
                                                   bootstrap_tokens(context));
}

}  // namespace skiff::controllers
