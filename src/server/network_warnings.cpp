#include "network_warnings.hpp"

#include "skiff/base/log.hpp"
#include "skiff/network/explain.hpp"

namespace skiff::server {
namespace {

class NetworkWarnings final : public registry::AdmissionPlugin {
 public:
  explicit NetworkWarnings(const process::ServerOptions& options)
      : components_{!options.api_only && !options.disabled("dns"), !options.disabled("ingress")},
        uses_cni_(options.pod_network == "cni") {}

  bool handles(const api::Resource& kind) const override {
    return (components_.dns && kind.is("", "configmaps")) ||
           (uses_cni_ && kind.is("networking.k8s.io", "networkpolicies"));
  }

  Result<Verdict> validate(const registry::AdmissionRequest& request) override {
    if (!request.object) return Verdict::admitted;
    if (request.resource->is("", "configmaps")) {
      check_config_map(request);
    } else {
      check_policy(request);
    }
    return Verdict::admitted;
  }

 private:
  static void check_config_map(const registry::AdmissionRequest& request) {
    const api::ObjectView object(*request.object);
    if (object.ns() != "kube-system" ||
        (object.name() != "coredns-custom" && object.name() != "coredns"))
      return;
    const std::string warning = "the ConfigMap " + object.name() +
                                " has no effect, because cluster DNS is not CoreDNS; set "
                                "stubDomains, hosts or rewrites in the ConfigMap kube-dns";
    // Nobody sees the warnings for an auto-deployed manifest.
    if (!request.dry_run()) log::warn("dns", warning);
    request.context->warn(warning);
  }

  void check_policy(const registry::AdmissionRequest& request) const {
    const api::Value labels = api::Value::object({{"kubernetes.io/metadata.name", "kube-system"}});
    const network::NamespaceLabels of_kube_system = [&labels](const std::string&) {
      return api::MapView<std::string>(labels);
    };
    const api::networkingv1::NetworkPolicy policy(*request.object);
    for (std::string& warning : network::warnings_for_cni(policy, components_, of_kube_system)) {
      request.context->warn(std::move(warning));
    }
  }

  network::HostComponents components_;
  bool uses_cni_;
};

}  // namespace

std::shared_ptr<registry::AdmissionPlugin> make_network_warnings(
    const process::ServerOptions& options) {
  return std::make_shared<NetworkWarnings>(options);
}

}  // namespace skiff::server
