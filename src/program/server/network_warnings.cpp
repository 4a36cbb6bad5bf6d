#include "network_warnings.hpp"

#include "skiff/lib/base/log.hpp"

namespace skiff::server {
namespace {

class NetworkWarnings final : public registry::AdmissionPlugin {
 public:
  explicit NetworkWarnings(bool serves_dns) : serves_dns_(serves_dns) {}

  bool handles(const api::Resource& resource) const override {
    return serves_dns_ && resource.is("", "configmaps");
  }

  Result<Verdict> validate(const registry::AdmissionRequest& request) override {
    if (request.object) check_config_map(request);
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

  bool serves_dns_;
};

}  // namespace

std::shared_ptr<registry::AdmissionPlugin> make_network_warnings(bool serves_dns) {
  return std::make_shared<NetworkWarnings>(serves_dns);
}

}  // namespace skiff::server
