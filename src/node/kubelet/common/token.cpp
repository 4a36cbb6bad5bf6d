#include "common/token.hpp"

#include "skiff/api/editors/authentication.hpp"

namespace skiff::kubelet {

Task<Result<TokenRequestPtr>> request_token(client::Client* client, PodPtr pod,
                                            std::string audience, std::int64_t seconds) {
  api::Document<api::authenticationv1::TokenRequest> request;
  request.edit().set_api_version("authentication.k8s.io/v1").set_kind("TokenRequest");
  const auto spec = request.edit().spec();
  spec.audiences().reset();
  if (!audience.empty()) spec.audiences().add(audience);
  spec.set_expiration_seconds(seconds);
  spec.bound_object_ref()
      .set_kind("Pod")
      .set_api_version("v1")
      .set_name(pod->name())
      .set_uid(pod->uid());
  const auto& account = pod->spec().service_account_name();
  const client::Ref ref =
      client::resources::kServiceAccounts.at(pod->ns(), account.empty() ? "default" : account);
  SKIFF_CO_TRY(ObjectPtr response,
               co_await client->create(ref.sub("token"), std::move(request).release()));
  co_return TokenRequestPtr(std::move(response));
}

}  // namespace skiff::kubelet
