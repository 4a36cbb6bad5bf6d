#include "plugins/volumes.hpp"

#include <set>

namespace skiff::scheduler::plugins {
namespace {

struct VolumeBindingState final : StateData {
  PodVolumeClaims claims;
};

struct VolumeRestrictionsState final : StateData {
  std::set<std::string> claims;       // with the access mode ReadWriteOncePod
  std::int64_t used = 0;              // their uses by other pods
  std::vector<corev1::Volume> disks;  // views of the pod
};

struct VolumeLimitsState final : StateData {
  std::set<CsiVolume> volumes;
};

struct VolumeZoneState final : StateData {
  struct Label {
    std::string key, fallback_key;
    std::string values;  // each between two "__"
  };
  std::vector<Label> labels;
};

constexpr std::string_view kZoneLabels[][2] = {
    {"topology.kubernetes.io/zone", "topology.kubernetes.io/zone"},
    {"topology.kubernetes.io/region", "topology.kubernetes.io/region"},
    {"failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"},
    {"failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"},
};

std::int64_t count_claim_uses(const PodInfo& pod, const std::set<std::string>& claims) {
  return std::count_if(pod.pvc_names.begin(), pod.pvc_names.end(),
                       [&](const std::string& claim) { return claims.contains(claim); });
}

// Two pods on a node can share a disk only if both read it, and an EBS volume not at all.
bool disks_conflict(corev1::Volume a, corev1::Volume b) {
  if (const auto x = a.gce_persistent_disk(), y = b.gce_persistent_disk();
      x.is_set() && y.is_set()) {
    return x.pd_name() == y.pd_name() && !(x.read_only() && y.read_only());
  }
  if (const auto x = a.aws_elastic_block_store(), y = b.aws_elastic_block_store();
      x.is_set() && y.is_set()) {
    return x.volume_id() == y.volume_id();
  }
  if (const auto x = a.iscsi(), y = b.iscsi(); x.is_set() && y.is_set()) {
    return x.iqn() == y.iqn() && !(x.read_only() && y.read_only());
  }
  const auto x = a.rbd(), y = b.rbd();
  return x.pool() == y.pool() && x.image() == y.image() && !(x.read_only() && y.read_only()) &&
         std::ranges::any_of(x.monitors(), [&](const auto& m) { return y.monitors().contains(m); });
}

bool is_disk(corev1::Volume volume) {
  return volume.has_gce_persistent_disk() || volume.has_aws_elastic_block_store() ||
         volume.has_iscsi() || volume.has_rbd();
}

}  // namespace

void VolumeBinding::pre_filter(CycleState& cycle, const PodInfo& pod, const Snapshot&) const {
  if (pod.pvc_names.empty()) return;
  auto state = std::make_unique<VolumeBindingState>();
  state->claims = storage_.claims_of(pod);
  cycle.write(slot_, std::move(state));
}

std::string VolumeBinding::pre_filter_rejection(const CycleState& cycle) const {
  const auto* state = cycle.read<VolumeBindingState>(slot_);
  return state != nullptr ? state->claims.unschedulable_reason : "";
}

Status VolumeBinding::filter(const CycleState& cycle, const PodInfo&, const NodeInfo& node) const {
  const auto* state = cycle.read<VolumeBindingState>(slot_);
  if (state == nullptr) return Status::success();
  const PodVolumeClaims& claims = state->claims;
  if (!claims.unschedulable_reason.empty())
    return Status::unschedulable_and_unresolvable(claims.unschedulable_reason);
  Status out;
  const auto fits = [&](const auto& volume) { return volume_fits(*volume, node); };
  if (!std::ranges::all_of(claims.bound_volumes, fits))
    out.reasons.emplace_back("node(s) didn't match PersistentVolume's node affinity");
  if (const auto found = storage_.find_volumes(claims, node); !found)
    out.reasons.push_back(found.error().message);
  if (!out.reasons.empty()) out.code = StatusCode::unschedulable_and_unresolvable;
  return out;
}

void VolumeRestrictions::pre_filter(CycleState& cycle, const PodInfo& pod,
                                    const Snapshot& snapshot) const {
  auto state = std::make_unique<VolumeRestrictionsState>();
  for (const std::string& name : pod.pvc_names) {
    if (storage_.is_read_write_once_pod(pod.key.ns, name)) state->claims.insert(name);
  }
  for (const corev1::Volume volume : pod.object->spec().volumes()) {
    if (is_disk(volume)) state->disks.push_back(volume);
  }
  if (state->claims.empty() && state->disks.empty()) return;
  for (const NodeInfo* node : snapshot.nodes()) {
    if (state->claims.empty()) break;
    for (const PodInfoPtr& other : node->pods) {
      if (other->key.ns == pod.key.ns) state->used += count_claim_uses(*other, state->claims);
    }
  }
  cycle.write(slot_, std::move(state));
}

void VolumeRestrictions::update_with_pod(CycleState& cycle, const PodInfo& pod,
                                         const PodInfo& other, const NodeInfo&, int delta) const {
  auto* state = cycle.read<VolumeRestrictionsState>(slot_);
  if (state == nullptr || other.key.ns != pod.key.ns) return;
  state->used += delta * count_claim_uses(other, state->claims);
}

Status VolumeRestrictions::filter(const CycleState& cycle, const PodInfo&,
                                  const NodeInfo& node) const {
  const auto* state = cycle.read<VolumeRestrictionsState>(slot_);
  if (state == nullptr) return Status::success();
  for (const corev1::Volume volume : state->disks) {
    for (const PodInfoPtr& other : node.pods) {
      for (const corev1::Volume existing : other->object->spec().volumes()) {
        if (disks_conflict(volume, existing))
          return Status::unschedulable("node(s) had no available disk");
      }
    }
  }
  if (state->used == 0) return Status::success();
  return Status::unschedulable(
      "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already "
      "in-use by another pod");
}

void NodeVolumeLimits::pre_filter(CycleState& cycle, const PodInfo& pod, const Snapshot&) const {
  auto state = std::make_unique<VolumeLimitsState>();
  storage_.add_csi_volumes(pod, state->volumes);
  if (!state->volumes.empty()) cycle.write(slot_, std::move(state));
}

Status NodeVolumeLimits::filter(const CycleState& cycle, const PodInfo&,
                                const NodeInfo& node) const {
  const auto* state = cycle.read<VolumeLimitsState>(slot_);
  if (state == nullptr) return Status::success();
  for (const CsiVolume& volume : state->volumes) {
    if (storage_.lacks_required_driver(node.name, volume.driver))
      return Status::unschedulable(volume.driver + " CSI driver is not installed on the node");
  }
  const auto limits = storage_.volume_limits(node.name);
  if (limits.empty()) return Status::success();
  std::set<CsiVolume> attached;
  for (const PodInfoPtr& other : node.pods) storage_.add_csi_volumes(*other, attached);
  std::set<std::string> growing;  // the drivers of which the pod needs a further volume
  for (const CsiVolume& volume : state->volumes) {
    if (attached.insert(volume).second) growing.insert(volume.driver);
  }
  storage_.add_attached_volumes(node.name, attached);
  for (const auto& [driver, limit] : limits) {
    if (growing.contains(driver) &&
        std::ranges::count(attached, driver, &CsiVolume::driver) > limit) {
      return Status::unschedulable("node(s) exceed max volume count");
    }
  }
  return Status::success();
}

void VolumeZone::pre_filter(CycleState& cycle, const PodInfo& pod, const Snapshot&) const {
  if (pod.pvc_names.empty()) return;
  auto state = std::make_unique<VolumeZoneState>();
  for (const auto& volume : storage_.claims_of(pod).bound_volumes) {
    const auto labels = volume->labels();
    for (const auto& label : kZoneLabels) {
      if (!labels[label[0]].empty())
        state->labels.push_back(
            {std::string(label[0]), std::string(label[1]), "__" + labels[label[0]] + "__"});
    }
  }
  if (!state->labels.empty()) cycle.write(slot_, std::move(state));
}

Status VolumeZone::filter(const CycleState& cycle, const PodInfo&, const NodeInfo& node) const {
  const auto* state = cycle.read<VolumeZoneState>(slot_);
  if (state == nullptr) return Status::success();
  // Nodes of a single-zone cluster need no zone labels.
  const bool has_zone_label = std::ranges::any_of(
      kZoneLabels, [&](const auto& label) { return node.labels.has(label[0]); });
  if (!has_zone_label) return Status::success();
  for (const auto& [key, fallback_key, values] : state->labels) {
    const api::String* node_value = node.label(node.labels.has(key) ? key : fallback_key);
    if (node_value == nullptr || values.find("__" + *node_value + "__") == std::string::npos) {
      return Status::unschedulable_and_unresolvable("node(s) had no available volume zone");
    }
  }
  return Status::success();
}

}  // namespace skiff::scheduler::plugins
