// The token cleaner: deletes expired bootstrap token Secrets ("Authenticating with Bootstrap
// Tokens").
#include "auth/bootstrap_tokens.hpp"
#include "objects.hpp"
#include "skiff/lib/base/seconds.hpp"

namespace skiff::controllers {
namespace {

class TokenCleaner final : public LoopController {
 public:
  explicit TokenCleaner(Context context)
      : LoopController(context), tokens_(bootstrap_tokens(context)) {}

  std::string_view name() const override { return "tokencleaner"; }

  void watch(WorkQueue& queue) override {
    tokens_.add_handler([&queue](const auto&, const auto& current) {
      if (current) queue.add(current->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto token = tokens_.get(key);
    if (!token || token->deleting()) co_return outcome;
    const std::string expiration = bootstrap_token_field(*token, "expiration");
    if (expiration.empty()) co_return outcome;
    const auto end = parse_clamped_time(expiration);
    // An unparsable expiration counts as expired, as in authentication.
    if (end && now() < *end) {
      outcome.requeue_after = *end - now();
      co_return outcome;
    }
    SKIFF_CO_CHECK(co_await tokens_.remove(token, &outcome));
    co_return outcome;
  }

 private:
  CachedResource<corev1::Secret> tokens_;
};

}  // namespace

std::unique_ptr<Controller> make_token_cleaner(Context context, const Options&) {
  return std::make_unique<TokenCleaner>(context);
}

}  // namespace skiff::controllers
