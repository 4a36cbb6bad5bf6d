// The token cleaner: deletes expired bootstrap token Secrets ("Authenticating with Bootstrap
// Tokens").
#include "controller.hpp"
#include "objects.hpp"
#include "skiff/base/seconds.hpp"
#include "skiff/base/text.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kBootstrapTokenType = "bootstrap.kubernetes.io/token";

class TokenCleaner final : public LoopController {
 public:
  explicit TokenCleaner(Context context)
      : LoopController(context), tokens_(context.informers->get(in_kube_system(), of_type())) {}

  std::string_view name() const override { return "tokencleaner"; }

  void watch(WorkQueue& queue) override {
    tokens_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
      if (current) queue.add(current->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr token = tokens_.get(key);
    if (!token || token->deleting()) co_return outcome;
    const std::string& data = (*token)["data"]["expiration"].as_string();
    if (data.empty()) co_return outcome;  // no expiration
    const auto text = base64_decode(data);
    const auto end = text ? parse_clamped_time(*text) : text.error();
    // An unparsable expiration counts as expired, as in authentication.
    if (end && now() < *end) {
      outcome.requeue_after = *end - now();
      co_return outcome;
    }
    SKIFF_CO_CHECK(co_await remove(resources::kSecrets, token));
    outcome.removed(tokens_, *token);
    co_return outcome;
  }

 private:
  static Ref in_kube_system() { return resources::kSecrets.in("kube-system"); }
  static client::ListOptions of_type() {
    client::ListOptions options;
    options.field_selector = std::string("type=") + kBootstrapTokenType;
    return options;
  }
  Informer& tokens_;
};

}  // namespace

std::unique_ptr<Controller> make_token_cleaner(Context context, const Options&) {
  return std::make_unique<TokenCleaner>(context);
}

}  // namespace skiff::controllers
