// Publishes the API server's address and CA in the ConfigMap kube-public/cluster-info, as kubeadm
// does, and signs them with each bootstrap token that allows it ("Authenticating with Bootstrap
// Tokens", "ConfigMap Signing").
#include "auth/bootstrap_tokens.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/client/endpoints.hpp"
#include "skiff/pki/kdf.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::controllers {
namespace {

const NamespacedName kClusterInfo{"kube-public", "cluster-info"};
const NamespacedName kApiServerSlice{"default", "kubernetes"};
constexpr std::string_view kKubeconfigKey = "kubeconfig";
constexpr std::string_view kSignaturePrefix = "jws-kubeconfig-";
// The hash of the kubeconfig that this controller wrote. Any other is the administrator's, for
// example with the address of a load balancer, and is kept.
constexpr std::string_view kGeneratedHash = "skiff.io/generated-kubeconfig";

// Returns a JWS with detached content (RFC 7515, appendix F).
std::string sign_kubeconfig(std::string_view kubeconfig, const std::string& id,
                            std::string_view secret) {
  const std::string header =
      base64url_encode(api::to_json(Value::object({{"alg", "HS256"}, {"kid", id}})));
  return header + ".." +
         base64url_encode(pki::hmac(secret, header + "." + base64url_encode(kubeconfig)));
}

class BootstrapSigner final : public LoopController {
 public:
  BootstrapSigner(Context context, std::string ca_pem)
      : LoopController(context),
        ca_pem_(std::move(ca_pem)),
        tokens_(bootstrap_token_informer(context)),
        slices_(informer(resources::kEndpointSlices)),
        config_maps_(
            context.informers->get(resources::kConfigMaps.in(kClusterInfo.ns), by_name())) {}

  std::string_view name() const override { return "bootstrapsigner"; }

  void watch(WorkQueue& queue) override {
    const auto enqueue = [&queue](const ObjectPtr&, const ObjectPtr&) { queue.add(kClusterInfo); };
    tokens_.add_handler(enqueue);
    config_maps_.add_handler(enqueue);
    slices_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
      if (current && current->key() == kApiServerSlice) queue.add(kClusterInfo);
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr present = config_maps_.get(key);
    Value desired = plan(present);
    if (desired.is_null() || (present && desired == present->root())) co_return outcome;
    const Ref ref = resources::kConfigMaps.at(key.ns, present ? key.name : "");
    auto writing = present ? update(ref, std::move(desired)) : create(ref, std::move(desired));
    SKIFF_CO_TRY(const ObjectPtr written, co_await std::move(writing));
    outcome.wrote(config_maps_, *written);
    co_return outcome;
  }

 private:
  static client::ListOptions by_name() {
    client::ListOptions options;
    options.field_selector = "metadata.name=" + kClusterInfo.name;
    return options;
  }

  // Returns "" while no API server has an endpoint.
  std::string generate_kubeconfig() const {
    const ObjectPtr object = slices_.get(kApiServerSlice);
    if (!object) return "";
    const api::discoveryv1::EndpointSlice slice(object->root());
    if (slice.ports().empty() || slice.endpoints().empty()) return "";
    const auto addresses = (*slice.endpoints().begin()).addresses();
    if (addresses.empty()) return "";
    const std::string server =
        "https://" + client::host_and_port(*addresses.begin(), (*slice.ports().begin()).port());
    Value cluster =
        Value::object({{"certificate-authority-data", base64_encode(ca_pem_)}, {"server", server}});
    Value entry = Value::object({{"cluster", std::move(cluster)}, {"name", ""}});
    return api::to_yaml(Value::object({{"apiVersion", "v1"},
                                       {"kind", "Config"},
                                       {"clusters", Value::array({std::move(entry)})}}));
  }

  // Returns the ConfigMap as it should be, or null if there is nothing to publish yet.
  Value plan(const ObjectPtr& present) const {
    Value map =
        present ? present->root() : Value::object({{"apiVersion", "v1"}, {"kind", "ConfigMap"}});
    Value data = Value::object();
    for (const auto& [name, text] : api::corev1::ConfigMap(map).data().members()) {
      if (!std::string_view(name).starts_with(kSignaturePrefix)) data.set(name, text);
    }
    std::string kubeconfig = data[kKubeconfigKey].as_string();
    if (kubeconfig.empty() ||
        present->annotations()[kGeneratedHash].as_string() == pki::sha256_hex(kubeconfig)) {
      kubeconfig = generate_kubeconfig();
      if (kubeconfig.empty()) return Value();
      data.set(kKubeconfigKey, kubeconfig);
      Value& metadata = map.member("metadata");
      metadata.set("name", kClusterInfo.name);
      metadata.member("annotations").set(kGeneratedHash, pki::sha256_hex(kubeconfig));
    }
    // The token cleaner deletes expired tokens, which removes their signatures.
    for (const auto& [key, token] : tokens_.all()) {
      const std::string id = bootstrap_token_field(*token, "token-id");
      const std::string secret = bootstrap_token_field(*token, "token-secret");
      if (bootstrap_token_field(*token, "usage-bootstrap-signing") != "true") continue;
      if (key.name != "bootstrap-token-" + id || id.size() != 6 || secret.empty()) continue;
      data.set(std::string(kSignaturePrefix) + id, sign_kubeconfig(kubeconfig, id, secret));
    }
    map.set("data", std::move(data));
    return map;
  }

  std::string ca_pem_;
  Informer& tokens_;
  Informer& slices_;
  Informer& config_maps_;
};

}  // namespace

std::unique_ptr<Controller> make_bootstrap_signer(Context context, const Options& options) {
  if (options.ca_pem.empty()) return nullptr;
  return std::make_unique<BootstrapSigner>(context, options.ca_pem);
}

}  // namespace skiff::controllers
