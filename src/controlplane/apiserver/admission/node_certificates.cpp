#include "admission/node_certificates.hpp"

#include <algorithm>

#include "authn/authenticate.hpp"
#include "authz/node_authorizer.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/certificates.hpp"
#include "skiff/controlplane/apiserver/node_bindings.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::apiserver {
namespace {

constexpr std::string_view kNodeClientSigner = "kubernetes.io/kube-apiserver-client-kubelet";
constexpr std::string_view kNodeServingSigner = "kubernetes.io/kubelet-serving";
constexpr std::string_view kUserClientSigner = "kubernetes.io/kube-apiserver-client";

std::string certificate_key_of(const registry::User& user) {
  for (const auto& [name, values] : user.extra) {
    if (name == kNodeKeyExtra && !values.empty()) return values.front();
  }
  return "";
}

}  // namespace

bool creates_or_approves_csr(const registry::AdmissionRequest& request) {
  return request.context->user && request.object &&
         request.resource->is("certificates.k8s.io", "certificatesigningrequests") &&
         (!request.old || request.target->subresource == "approval");
}

Task<Result<void>> admit_node_certificate(registry::Registry* registry, const std::string* own_node,
                                          const registry::AdmissionRequest* request) {
  const api::certificatesv1::CertificateSigningRequest csr(*request->object);
  const std::string signer = csr.spec().signer_name();
  const bool for_nodes = signer == kNodeClientSigner || signer == kNodeServingSigner;
  if (!for_nodes && signer != kUserClientSigner) co_return Result<void>();
  SKIFF_CO_TRY(const std::string pem, base64_decode(csr.spec().request()));
  SKIFF_CO_TRY(const pki::SigningRequest parsed, pki::SigningRequest::from_pem(pem));
  registry::User subject;
  subject.name = parsed.subject.common_name;
  subject.groups = parsed.subject.organizations;
  const std::string name = NodeAuthorizer::node_of(subject);

  registry::User requester;
  requester.name = csr.spec().username();
  for (const auto& group : csr.spec().groups()) requester.groups.push_back(group);
  const std::string requesting_node = NodeAuthorizer::node_of(requester);
  const bool creates = request->old == nullptr;
  if (creates && for_nodes && !requesting_node.empty() && requesting_node != name) {
    co_return Error{Code::forbidden, "node " + requesting_node +
                                         " may only request certificates for " + requester.name};
  }
  if (name.empty()) co_return Result<void>();

  NodeBindings bindings(*registry);
  if (signer == kNodeServingSigner) {
    if (!creates || requesting_node.empty()) co_return Result<void>();  // needs manual approval
    co_return bindings.check_serving_names(name, parsed.dns_names, parsed.ip_addresses);
  }
  // A join or a renewal binds the name when it is created, so that the machine learns of a refusal.
  // All other requests bind it when they are approved, by a person or by the controller.
  const bool is_bootstrapping = std::ranges::count(requester.groups, "system:bootstrappers") > 0;
  const bool automatic = for_nodes && (is_bootstrapping || requesting_node == name);
  const bool approved = !api::find_condition(csr.status().json(), "Approved").is_null();
  if (request->dry_run() || (automatic ? !creates : !approved)) co_return Result<void>();
  SKIFF_CO_TRY(const pki::PublicKey key, pki::PublicKey::from_pem(parsed.public_key_pem));
  const std::string key_id = key.id();
  if (automatic && requesting_node == name) {
    const std::string current = certificate_key_of(*request->context->user);
    co_return co_await bindings.renew(name, current, key_id);
  }
  if (name == *own_node) {  // right after its first start, the server's binding may be missing
    const std::vector<std::string> unchanged;
    SKIFF_CO_CHECK(co_await bindings.bind_server(name, unchanged));
  }
  co_return co_await bindings.bind_agent(name, key_id);
}

}  // namespace skiff::apiserver
