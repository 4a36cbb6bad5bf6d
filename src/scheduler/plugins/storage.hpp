// Scheduling constraints from PVCs ("Volume Binding Mode" in the Kubernetes documentation). A
// WaitForFirstConsumer PVC is given the selected node, and the pod is scheduled once its volume
// exists.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <vector>

#include "skiff/client/informer.hpp"
#include "skiff/scheduler/snapshot.hpp"

namespace skiff::scheduler {

// The storage that a pod's PVCs request.
struct StorageDemand {
  std::string missing;                         // why it can run nowhere yet; "" otherwise
  std::vector<api::ObjectPtr> volumes;         // bound to its claims
  std::vector<api::ObjectPtr> unbound_claims;  // PVCs that need a selected node
  std::vector<std::string> selected_nodes;     // nodes already selected for its PVCs
  bool all_bound() const { return unbound_claims.empty() && selected_nodes.empty(); }
};

struct CsiVolume {
  std::string driver;
  std::string handle;
  auto operator<=>(const CsiVolume&) const = default;
};

class Storage {
 public:
  // Takes its informers from the factory: before its start(). `changed` is called with the
  // namespace and name of a claim that may have become usable ("" twice: any).
  Storage(client::InformerFactory& informers,
          std::function<void(const std::string& ns, const std::string& claim)> changed);

  StorageDemand demand_of(const PodInfo& pod) const;
  // Returns why neither a static PV nor a provisioner can satisfy the PVC on this node, or "".
  std::string_view conflict_reason(const api::Object& claim, const NodeInfo& node) const;
  // A claim of the access mode ReadWriteOncePod.
  bool is_read_write_once_pod(const std::string& ns, const std::string& claim) const;
  // The volumes of CSI drivers that a pod has or will have.
  void add_csi_volumes(const PodInfo& pod, std::set<CsiVolume>& out) const;
  // Driver -> how many of its volumes the node can attach.
  std::vector<std::pair<std::string, std::int64_t>> volume_limits(const std::string& node) const;

 private:
  // Returns true if the class's driver has capacity for the PVC in the node's topology.
  bool has_capacity(const api::Object& claim, const api::Object& storage_class,
                    const NodeInfo& node) const;

  client::Informer& claims_;
  client::Informer& volumes_;
  client::Informer& classes_;
  client::Informer& nodes_;  // CSINodes
  client::Informer& drivers_;
  client::Informer& capacities_;
};

// Sets the PVC's selected node, which triggers provisioning.
client::Write selected_node_patch(const api::Object& claim, const std::string& node);

// Whether the volume can be used on the node.
bool volume_fits(const api::Object& volume, const NodeInfo& node);

}  // namespace skiff::scheduler
