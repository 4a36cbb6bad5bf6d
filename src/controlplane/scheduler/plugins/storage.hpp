// Scheduling constraints from PVCs ("Volume Binding Mode" in the Kubernetes documentation). A
// WaitForFirstConsumer PVC is given a static volume, or the node to provision one for, and the pod
// is bound to its node once the PVC is bound.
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

struct UnboundClaim {
  Ptr<corev1::PersistentVolumeClaim> claim;
  // At most one of these is set.
  Ptr<corev1::PersistentVolume> reserved_volume;
  std::string selected_node;
  std::vector<Ptr<corev1::PersistentVolume>> candidates;  // the smallest first
};

// The state of a pod's PVCs.
struct PodVolumeClaims {
  std::string unschedulable_reason;  // why the pod fits no node yet, or ""
  std::vector<Ptr<corev1::PersistentVolume>> bound_volumes;
  std::vector<UnboundClaim> unbound_claims;  // the smallest first
  bool all_bound = true;                     // by their phase, which is written last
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
  // Returns the static volume of each unbound claim on this node, or null where one is to be
  // provisioned. The error's message is a reason to reject the node.
  Result<std::vector<Ptr<corev1::PersistentVolume>>> find_volumes(const PodVolumeClaims& claims,
                                                                  const NodeInfo& node) const;
  // Returns the updates of PVs and PVCs that reserve these volumes. Each counts as done until the
  // cache has a newer version of its object, or unreserve() is called with the object's UID.
  // Ends after about 1 MiB. The updates wake the pod, and its next attempt reserves more.
  std::vector<client::Write> reserve(const PodVolumeClaims& claims, const NodeInfo& node);
  void unreserve(const std::string& uid) { assumed_.erase(uid); }
  bool is_read_write_once_pod(const std::string& ns, const std::string& claim) const;
  // Adds the CSI volumes that the pod has or will have.
  void add_csi_volumes(const PodInfo& pod, std::set<CsiVolume>& out) const;
  // Adds those that are attached to the node, perhaps for pods that are gone.
  void add_attached_volumes(const std::string& node, std::set<CsiVolume>& out) const;
  // Whether the driver is not on the node, and its CSIDriver has preventPodSchedulingIfMissing.
  bool lacks_required_driver(const std::string& node, const std::string& driver) const;
  // Driver -> how many of its volumes the node can attach.
  std::vector<std::pair<std::string, std::int64_t>> volume_limits(const std::string& node) const;

 private:
  UnboundClaim describe_unbound(const Ptr<corev1::PersistentVolumeClaim>& claim) const;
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
  client::TypedInformer<storagev1::VolumeAttachment> attachments_;
  // By UID: for a PV, the UID of its claim; for a PVC, its selected node.
  std::map<std::string, std::string, std::less<>> assumed_;
};

// Whether the volume's node affinity allows the node.
bool volume_fits(corev1::PersistentVolume volume, const NodeInfo& node);

}  // namespace skiff::scheduler
