// Static pods in kube-system in whose network namespaces components of the node listen, so that a
// CNI plugin's NetworkPolicies can select them. See docs/internals/node.md.
#pragma once

#include <string>

#include "skiff/api/value.hpp"
#include "skiff/lib/linux/pod_namespace.hpp"

namespace skiff::controllers {

class ComponentPods {
 public:
  struct Spec {
    std::string name;  // the pod's name is NAME-NODE
    api::Value labels;
    api::Value ports = api::Value::array();  // ContainerPorts, for policies that name a port
  };

  virtual ~ComponentPods() = default;
  // Call from a node controller's constructor. A name that was added before returns the same
  // network namespace, which outlives the controller.
  virtual sys::PodNamespace& add(const Spec& spec) = 0;
};

}  // namespace skiff::controllers
