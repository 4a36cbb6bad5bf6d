#include "auth/service_account_token.hpp"

#include "skiff/base/text.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kType = "kubernetes.io/service-account-token";
constexpr const char* kAccount = "kubernetes.io/service-account.name";
constexpr const char* kAccountUid = "kubernetes.io/service-account.uid";
// The API knows no token without an end. It is bound to its Secret, and ends with it.
constexpr std::int64_t kHundredYears = std::int64_t{100} * 365 * 24 * 3600;

client::ListOptions of_type() {
  client::ListOptions options;
  options.field_selector = std::string("type=") + kType;
  return options;
}

class TokenController final : public LoopController {
 public:
  TokenController(Context context, std::string ca_pem)
      : LoopController(context),
        ca_pem_(std::move(ca_pem)),
        secrets_(context.informers->get(resources::kSecrets, of_type())),
        accounts_(informer(resources::kServiceAccounts)) {
    secrets_.add_index(kAccount, [](const api::Object& secret) {
      return std::vector<std::string>{secret.ns() + "/" +
                                      secret.annotations()[kAccount].as_string()};
    });
  }

  std::string_view name() const override { return "serviceaccount-token"; }

  void watch(WorkQueue& queue) override {
    secrets_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
      if (current) queue.add(current->key());
    });
    accounts_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (current) return;
      for (const ObjectPtr& secret : secrets_.by_index(kAccount, previous->key().to_string())) {
        queue.add(secret->key());
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr secret = secrets_.get(key);
    if (!secret || secret->deleting()) co_return outcome;
    const std::string& uid = secret->annotations()[kAccountUid].as_string();
    SKIFF_CO_TRY(const ObjectPtr account, co_await account_of(secret));
    if (!account || (!uid.empty() && uid != account->uid())) {
      const auto removed = co_await remove(resources::kSecrets, secret);
      if (!removed && removed.error().code != Code::not_found) co_return removed.error();
      outcome.removed(secrets_, *secret);
      co_return outcome;
    }
    Value next = secret->root();
    next.member("metadata").member("annotations").set(kAccountUid, account->uid());
    Value& data = next.member("data");
    data.set("ca.crt", base64_encode(ca_pem_));
    data.set("namespace", base64_encode(key.ns));
    if (data["token"].as_string().empty()) {
      SKIFF_CO_TRY(const std::string token, co_await make_token(account, secret));
      data.set("token", base64_encode(token));
    }
    if (next == secret->root()) co_return outcome;
    Ref at = resources::kSecrets.at(key);
    SKIFF_CO_TRY(const ObjectPtr written, co_await update(std::move(at), std::move(next)));
    outcome.wrote(secrets_, *written);
    co_return outcome;
  }

 private:
  // Returns null if the ServiceAccount does not exist. A cache miss is confirmed with a live read,
  // because it causes the Secret to be deleted.
  Task<Result<ObjectPtr>> account_of(ObjectPtr secret) {
    const std::string& name = secret->annotations()[kAccount].as_string();
    ObjectPtr known = accounts_.get(secret->ns(), name);
    if (known || name.empty()) co_return known;
    Ref at = resources::kServiceAccounts.at(secret->ns(), name);
    auto found = co_await context_.client->get(std::move(at));
    if (!found && found.error().code == Code::not_found) co_return ObjectPtr();
    co_return found;
  }

  Task<Result<std::string>> make_token(ObjectPtr account, ObjectPtr secret) {
    Value bound = Value::object({{"apiVersion", "v1"}, {"kind", "Secret"}});
    bound.set("name", secret->name());
    bound.set("uid", secret->uid());
    Value request =
        Value::object({{"apiVersion", "authentication.k8s.io/v1"}, {"kind", "TokenRequest"}});
    request.member("spec").set("expirationSeconds", kHundredYears);
    request.member("spec").set("boundObjectRef", std::move(bound));
    Ref at = resources::kServiceAccounts.at(account->key()).sub("token");
    SKIFF_CO_TRY(const ObjectPtr response, co_await create(std::move(at), std::move(request)));
    co_return (*response)["status"]["token"].as_string();
  }

  std::string ca_pem_;
  Informer& secrets_;
  Informer& accounts_;
};

}  // namespace

std::unique_ptr<Controller> make_service_account_token(Context context, const Options& options) {
  if (options.ca_pem.empty()) return nullptr;
  return std::make_unique<TokenController>(context, options.ca_pem);
}

}  // namespace skiff::controllers
