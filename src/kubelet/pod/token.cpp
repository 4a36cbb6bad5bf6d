#include "pod/token.hpp"

namespace skiff::kubelet {

Task<Result<ObjectPtr>> request_token(client::Client* client, ObjectPtr pod, std::string audience,
                                      std::int64_t seconds) {
  Value bound = Value::object({{"kind", "Pod"}, {"apiVersion", "v1"}});
  bound.set("name", pod->name());
  bound.set("uid", pod->uid());
  Value request =
      Value::object({{"apiVersion", "authentication.k8s.io/v1"}, {"kind", "TokenRequest"}});
  Value& spec = request.member("spec");
  spec.set("audiences", audience.empty() ? Value::array() : Value::array({Value(audience)}));
  spec.set("expirationSeconds", seconds);
  spec.set("boundObjectRef", std::move(bound));
  const std::string account((*pod)["spec"]["serviceAccountName"].as_string_or("default"));
  const client::Ref ref = client::resources::kServiceAccounts.at(pod->ns(), account).sub("token");
  return client->create(ref, std::move(request));
}

}  // namespace skiff::kubelet
