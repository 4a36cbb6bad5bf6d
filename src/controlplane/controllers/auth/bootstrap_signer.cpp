// Publishes the API server's address and CA in the ConfigMap kube-public/cluster-info, as kubeadm
// does, and signs them with each bootstrap token that allows it ("Authenticating with Bootstrap
// Tokens", "ConfigMap Signing").
#include <fmt/format.h>

#include "auth/bootstrap_tokens.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/pki/kdf.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::controllers {
namespace {

const NamespacedName kClusterInfo{"kube-public", "cluster-info"};
const NamespacedName kApiServerSlice{"default", "kubernetes"};
constexpr std::string_view kKubeconfigKey = "kubeconfig";
constexpr std::string_view kSignaturePrefix = "jws-kubeconfig-";
// The hash of the kubeconfig that this controller wrote. Any other is the administrator's, for
// example with the address of a load balancer, and is kept.
constexpr std::string_view kGeneratedHash = "skiff.io/generated-kubeconfig";
constexpr std::string_view kKubeconfigFormat = R"(apiVersion: v1
clusters:
- cluster:
    certificate-authority-data: {}
    server: https://{}
  name: ""
kind: Config
)";

// Returns a JWS with detached content (RFC 7515, appendix F).
std::string sign_kubeconfig(std::string_view kubeconfig, const std::string& id,
                            std::string_view secret) {
  const std::string header = base64url_encode(R"({"alg":"HS256","kid":)" + api::to_json(id) + "}");
  return header + ".." +
         base64url_encode(pki::hmac(secret, header + "." + base64url_encode(kubeconfig)));
}

class BootstrapSigner final : public LoopController {
 public:
  BootstrapSigner(Context context, std::string ca_pem)
      : LoopController(context, "bootstrapsigner"), ca_pem_(std::move(ca_pem)) {
    watches(tokens_, to_key(kClusterInfo));
    reconciles(config_maps_);
    watches(slices_, to_key(kClusterInfo),
            when::matches([](auto slice) { return slice.key() == kApiServerSlice; }));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto present = config_maps_.get(key);
    std::optional<Document<corev1::ConfigMap>> desired = plan(present);
    if (!desired || **desired == *present) co_return outcome;
    SKIFF_CO_CHECK(
        co_await create_or_update(config_maps_, present != nullptr, std::move(*desired), &outcome));
    co_return outcome;
  }

 private:
  // Returns "" while no API server has an endpoint.
  std::string generate_kubeconfig() const {
    const auto slice = slices_.get(kApiServerSlice);
    const auto addresses = slice->endpoints()[0].addresses();
    if (slice->ports().empty() || addresses.empty()) return "";
    return fmt::format(kKubeconfigFormat, base64_encode(ca_pem_),
                       join_host_port(addresses[0], slice->ports()[0].port()));
  }

  // Returns the ConfigMap as it should be, or nullopt if there is nothing to publish yet.
  std::optional<Document<corev1::ConfigMap>> plan(const Ptr<corev1::ConfigMap>& present) const {
    Document map = copy_or_new(present);
    const auto data = map.edit().data();
    for (const auto [name, text] : present->data()) {
      if (name.starts_with(kSignaturePrefix)) data.erase(name);
    }
    std::string kubeconfig = present->data()[kKubeconfigKey];
    if (kubeconfig.empty() ||
        present->annotations()[kGeneratedHash] == pki::sha256_hex(kubeconfig)) {
      kubeconfig = generate_kubeconfig();
      if (kubeconfig.empty()) return std::nullopt;
      data.set(kKubeconfigKey, kubeconfig);
      const auto metadata = map.edit().metadata();
      metadata.set_name(kClusterInfo.name).set_namespace(kClusterInfo.ns);
      metadata.annotations().set(kGeneratedHash, pki::sha256_hex(kubeconfig));
    }
    // The token cleaner deletes expired tokens, which removes their signatures.
    for (const auto token : tokens_.all()) {
      const std::string id = bootstrap_token_field(*token, "token-id");
      const std::string secret = bootstrap_token_field(*token, "token-secret");
      if (bootstrap_token_field(*token, "usage-bootstrap-signing") != "true") continue;
      if (token->name() != "bootstrap-token-" + id || id.size() != 6 || secret.empty()) continue;
      data.set(std::string(kSignaturePrefix) + id, sign_kubeconfig(kubeconfig, id, secret));
    }
    return map;
  }

  std::string ca_pem_;
  CachedResource<corev1::Secret> tokens_ = bootstrap_tokens(context_);
  CachedResource<api::discoveryv1::EndpointSlice> slices_ =
      resource<api::discoveryv1::EndpointSlice>();
  CachedResource<corev1::ConfigMap> config_maps_ =
      resource<corev1::ConfigMap>(kClusterInfo.ns, "metadata.name=" + kClusterInfo.name);
};

}  // namespace

std::unique_ptr<Controller> make_bootstrap_signer(Context context, const Options& options) {
  if (options.ca_pem.empty()) return nullptr;
  return std::make_unique<BootstrapSigner>(context, options.ca_pem);
}

}  // namespace skiff::controllers
