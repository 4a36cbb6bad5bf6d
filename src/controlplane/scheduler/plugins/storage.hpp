// Scheduling constraints from PVCs ("Volume Binding Mode" in the Kubernetes documentation). A
// WaitForFirstConsumer PVC is given the selected node, and the pod is scheduled once its volume
// exists.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <vector>

#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/controlplane/scheduler/snapshot.hpp"

namespace skiff::scheduler {

namespace storagev1 = api::storagev1;

// The state of a pod's PVCs.
struct PodVolumeClaims {
  std::string unschedulable_reason;  // why the pod fits no node yet, or ""
  std::vector<Ptr<corev1::PersistentVolume>> bound_volumes;
  // Those without a selected node, the smallest first.
  std::vector<Ptr<corev1::PersistentVolumeClaim>> unbound_claims;
  std::vector<std::string> selected_nodes;  // of the other unbound claims
  bool all_bound() const { return unbound_claims.empty() && selected_nodes.empty(); }
};

struct CsiVolume {
  std::string driver;
  std::string handle;
  auto operator<=>(const CsiVolume&) const = default;
};

// Looks up storage objects for the volume plugins in the informers' caches.
class Storage {
 public:
  // Construct before InformerFactory::start(). `changed` is called with the namespace and name of a
  // PVC that may have become usable, or with empty strings if any may have.
  Storage(client::InformerFactory& informers,
          std::function<void(const std::string& ns, const std::string& claim)> changed);

  PodVolumeClaims claims_of(const PodInfo& pod) const;
  // Returns why neither a static PV nor a provisioner can satisfy the PVC on this node, or "".
  // `taken` has the static PVs of the pod's earlier PVCs, and receives that of this one.
  std::string_view conflict_reason(corev1::PersistentVolumeClaim claim, const NodeInfo& node,
                                   std::set<std::string>& taken) const;
  bool is_read_write_once_pod(const std::string& ns, const std::string& claim) const;
  // Adds the CSI volumes that the pod has or will have.
  void add_csi_volumes(const PodInfo& pod, std::set<CsiVolume>& out) const;
  // Whether the driver is not on the node, and its CSIDriver has preventPodSchedulingIfMissing.
  bool lacks_required_driver(const std::string& node, const std::string& driver) const;
  // Driver -> how many of its volumes the node can attach.
  std::vector<std::pair<std::string, std::int64_t>> volume_limits(const std::string& node) const;

 private:
  // Returns true if the class's driver has capacity for the PVC in the node's topology.
  bool has_capacity(corev1::PersistentVolumeClaim claim, storagev1::StorageClass storage_class,
                    const NodeInfo& node) const;
  // Null if the claim names no volume, or one that does not exist.
  Ptr<corev1::PersistentVolume> volume_of(corev1::PersistentVolumeClaim claim) const;

  client::TypedInformer<corev1::PersistentVolumeClaim> claims_;
  client::TypedInformer<corev1::PersistentVolume> volumes_;
  client::TypedInformer<storagev1::StorageClass> classes_;
  client::TypedInformer<storagev1::CSINode> csi_nodes_;
  client::TypedInformer<storagev1::CSIDriver> drivers_;
  client::TypedInformer<storagev1::CSIStorageCapacity> capacities_;
};

// Sets the PVC's selected node, which triggers provisioning.
client::Write selected_node_patch(corev1::PersistentVolumeClaim claim, const std::string& node);

// Whether the volume's node affinity allows the node.
bool volume_fits(corev1::PersistentVolume volume, const NodeInfo& node);

}  // namespace skiff::scheduler
