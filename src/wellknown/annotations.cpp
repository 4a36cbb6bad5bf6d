// Reads the annotations that the headers of this module describe.
#include "skiff/api/view.hpp"
#include "skiff/wellknown/autonomous_node.hpp"
#include "skiff/wellknown/gateway_crds.hpp"
#include "skiff/wellknown/simulated_node.hpp"

namespace skiff::wellknown {

bool is_autonomous(const api::Value& node) {
  return api::ObjectView(node).annotations()[kAutonomousNode] == "true";
}

bool is_simulated(const api::Value& node) {
  const auto annotations = api::ObjectView(node).annotations();
  return annotations[kSimulatedNode] == "true" || annotations["kwok.x-k8s.io/node"] == "fake";
}

// Upstream's CRDs name a pull request in this annotation, and the built-in ones the repository.
bool is_builtin_gateway_crd(const api::Value& crd) {
  return api::ObjectView(crd).annotations()["api-approved.kubernetes.io"] ==
         "https://github.com/kubernetes-sigs/gateway-api";
}

}  // namespace skiff::wellknown
