// The ServiceAccount token controller: fills Secrets of type kubernetes.io/service-account-token
// with a long-lived token ("Manually create an API token for a ServiceAccount").
#include "controller.hpp"
#include "lost_dependency.hpp"
#include "objects.hpp"
#include "skiff/api/editors/authentication.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kType = "kubernetes.io/service-account-token";
constexpr const char* kAccountNameAnnotation = "kubernetes.io/service-account.name";
constexpr const char* kAccountUidAnnotation = "kubernetes.io/service-account.uid";
constexpr const char* kNamespaceKey = "namespace";
constexpr const char* kTokenKey = "token";
// The TokenRequest API requires an expiration. The token is bound to its Secret, and is valid only
// while that exists.
constexpr std::int64_t kHundredYears = std::int64_t{100} * 365 * 24 * 3600;

bool is_token_of(corev1::Secret secret, corev1::ServiceAccount account) {
  const auto& uid = secret.annotations()[kAccountUidAnnotation];
  return account.is_set() && (uid.empty() || uid == account.uid());
}

class TokenController final : public LoopController {
 public:
  TokenController(Context context, std::string ca_pem)
      : LoopController(context, "serviceaccount-token"), ca_pem_(std::move(ca_pem)) {
    secrets_.add_index(kAccountNameAnnotation, [](corev1::Secret secret) {
      return std::vector{secret.ns() + "/" + secret.annotations()[kAccountNameAnnotation]};
    });
    const auto tokens_of = [this](corev1::ServiceAccount account) {
      return secrets_.by_index(kAccountNameAnnotation, account.key().to_string());
    };
    watches<corev1::ServiceAccount>(tokens_of, when::deleted);
    on_delete(secrets_, [this](corev1::Secret secret) {
      const auto account = accounts_.get(secret.ns(), secret.annotations()[kAccountNameAnnotation]);
      if (is_token_of(secret, *account)) deleted_[secret.key()] = account->name();
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto secret = secrets_.get(key);
    if (!secret) co_return co_await remove_reference(key);
    deleted_.erase(key);
    if (secret->deleting()) co_return outcome;
    SKIFF_CO_TRY(const auto account, co_await account_of(secret));
    if (!is_token_of(*secret, *account)) {
      const std::string name = secret->annotations()[kAccountNameAnnotation];
      if (has_lost<corev1::ServiceAccount>(*secret, name)) co_return outcome;
      SKIFF_CO_CHECK(co_await secrets_.remove(secret, &outcome));
      co_return outcome;
    }
    Document next(*secret);
    next.edit().metadata().annotations().set(kAccountUidAnnotation, account->uid());
    const auto data = next.edit().data();
    data.set("ca.crt", base64_encode(ca_pem_));
    if (secret->data()[kNamespaceKey].empty()) data.set(kNamespaceKey, base64_encode(key.ns));
    if (secret->data()[kTokenKey].empty()) {
      SKIFF_CO_TRY(const std::string token, co_await request_token(account, secret));
      data.set(kTokenKey, base64_encode(token));
    }
    if (*next == *secret) co_return outcome;
    SKIFF_CO_CHECK(co_await secrets_.update(std::move(next), &outcome));
    co_return outcome;
  }

 private:
  // Removes a deleted Secret from the `secrets` of its ServiceAccount.
  Task<Result<Outcome>> remove_reference(NamespacedName key) {
    Outcome outcome;
    Document account(*accounts_.get(key.ns, deleted_[key]));
    if (account.edit().secrets().erase_if([&](auto secret) { return secret.name() == key.name; }))
      SKIFF_CO_CHECK(co_await accounts_.update(std::move(account), &outcome));
    deleted_.erase(key);
    co_return outcome;
  }

  // Returns null if the ServiceAccount does not exist. A cache miss is confirmed with a live read,
  // because it causes the Secret to be deleted.
  Task<Result<Ptr<corev1::ServiceAccount>>> account_of(Ptr<corev1::Secret> secret) {
    const NamespacedName key{secret->ns(), secret->annotations()[kAccountNameAnnotation]};
    const auto cached = accounts_.get(key);
    if (is_token_of(*secret, *cached) || key.name.empty()) co_return cached;
    co_return co_await get_live(accounts_, key);
  }

  Task<Result<std::string>> request_token(Ptr<corev1::ServiceAccount> account,
                                          Ptr<corev1::Secret> secret) {
    using api::authenticationv1::TokenRequest;
    Document<TokenRequest> request;
    request.edit()
        .set_api_version("authentication.k8s.io/v1")
        .set_kind("TokenRequest")
        .spec()
        .set_expiration_seconds(kHundredYears)
        .bound_object_ref()
        .set_api_version("v1")
        .set_kind("Secret")
        .set_name(secret->name())
        .set_uid(secret->uid());
    SKIFF_CO_TRY(const ObjectPtr response,
                 co_await context_.client->create(accounts_.ref().at(account->key()).sub("token"),
                                                  std::move(request).release()));
    co_return TokenRequest(response->root()).status().token();
  }

  std::string ca_pem_;
  std::map<NamespacedName, std::string> deleted_;  // the ServiceAccounts of deleted Secrets
  CachedResource<corev1::Secret> secrets_ =
      reconciles(resource<corev1::Secret>("", std::string("type=") + kType));
  CachedResource<corev1::ServiceAccount> accounts_ = resource<corev1::ServiceAccount>();
};

}  // namespace

std::unique_ptr<Controller> make_service_account_token(Context context, const Options& options) {
  if (options.ca_pem.empty()) return nullptr;
  return std::make_unique<TokenController>(context, options.ca_pem);
}

}  // namespace skiff::controllers
