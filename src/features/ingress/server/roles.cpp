#include "server/extensions.hpp"
#include "skiff/features/ingress/classes.hpp"

namespace skiff::ingress {

void add_roles(registry::Extensions& registry) {
  using Names = std::vector<std::string>;
  const Names read = {"get", "list", "watch"};
  const Names create_and_read = {"create", "get", "list", "watch"};
  const Names write = {"create", "delete", "update"};
  const Names core = {""};
  const Names networking = {"networking.k8s.io"};
  const Names gateway = {"gateway.networking.k8s.io"};
  const Names apiextensions = {"apiextensions.k8s.io"};
  // All resources of the Gateway API but GatewayClass.
  const Names namespaced = {"gateways",  "grpcroutes",   "httproutes",        "referencegrants",
                            "tlsroutes", "listenersets", "backendtlspolicies"};
  Names crds = {"gatewayclasses." + gateway.front()};
  Names statuses = {"gatewayclasses/status"};
  for (const std::string& plural : namespaced) {
    crds.push_back(plural + "." + gateway.front());
    if (plural != "referencegrants") statuses.push_back(plural + "/status");
  }

  registry.allow_nodes({
      {read, networking, {"ingresses", "ingressclasses"}},
      {read, gateway, {"gatewayclasses"}},
      {read, gateway, namespaced},
  });
  registry.allow_controller(
      kControllerAccount,
      {
          {{"create", "patch", "update"}, {"", "events.k8s.io"}, {"events"}},
          {create_and_read, networking, {"ingressclasses"}},
          {{"update"}, networking, {"ingressclasses"}, {kIngressClass}},
          {read, networking, {"ingresses"}},
          {{"update"}, networking, {"ingresses/status"}},
          {{"create"}, apiextensions, {"customresourcedefinitions"}},
          {{"get", "update"}, apiextensions, {"customresourcedefinitions"}, crds},
          {create_and_read, gateway, {"gatewayclasses"}},
          {read, gateway, namespaced},
          {{"update"}, gateway, statuses},
          {{"get"}, core, {"secrets"}},
          {{"list", "watch"}, core, {"configmaps"}},
          {write, core, {"services"}},
          {write, {"discovery.k8s.io"}, {"endpointslices"}},
      });
}

}  // namespace skiff::ingress
