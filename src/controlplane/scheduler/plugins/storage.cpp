#include "plugins/storage.hpp"

#include <algorithm>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/helpers/scheduling.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/volume_match.hpp"

namespace skiff::scheduler {
namespace {

using corev1::PersistentVolume;
using corev1::PersistentVolumeClaim;

constexpr const char* kSelectedNode = "volume.kubernetes.io/selected-node";
constexpr const char* kBindCompleted = "pv.kubernetes.io/bind-completed";
constexpr const char* kUnclaimedByClass = "scheduler: unclaimed volumes by class";
constexpr const char* kCapacityByClass = "scheduler: capacities by class";

// A node must match all expressions of one of the allowedTopologies, if there are any.
bool allows_topology(storagev1::StorageClass storage_class, const NodeInfo& node) {
  const auto terms = storage_class.allowed_topologies();
  return terms.empty() || std::ranges::any_of(terms, [&](corev1::TopologySelectorTerm term) {
           return std::ranges::all_of(term.match_label_expressions(), [&](auto expression) {
             const std::string* label = node.label(expression.key());
             return label != nullptr && expression.values().contains(*label);
           });
         });
}

bool is_ephemeral_claim(corev1::Pod pod, const std::string& name) {
  return std::ranges::any_of(pod.spec().volumes(), [&](corev1::Volume volume) {
    return volume.has_ephemeral() && api::pvc_name(pod, volume) == name;
  });
}

}  // namespace

bool volume_fits(PersistentVolume volume, const NodeInfo& node) {
  return api::volume_allows_node(volume.json(), node.labels, node.name);
}

client::Write selected_node_patch(PersistentVolumeClaim claim, const std::string& node) {
  client::Write w;
  w.type = client::Write::Type::patch;
  w.ref = client::ref_of<PersistentVolumeClaim>().at(claim.key());
  const auto metadata = api::edit<PersistentVolumeClaim>(w.object).metadata();
  metadata.set_uid(claim.uid()).annotations().set(kSelectedNode, node);
  return w;
}

Storage::Storage(client::InformerFactory& informers,
                 std::function<void(const std::string&, const std::string&)> changed)
    : claims_(informers),
      volumes_(informers),
      classes_(informers),
      csi_nodes_(informers),
      drivers_(informers),
      capacities_(informers) {
  capacities_.add_index(kCapacityByClass, [](storagev1::CSIStorageCapacity capacity) {
    return std::vector<std::string>{capacity.storage_class_name()};
  });
  capacities_.add_handler([changed](const auto&, const auto& current) {
    if (current) changed("", "");
  });
  volumes_.add_index(kUnclaimedByClass, [](PersistentVolume volume) {
    // Only volumes that the binder accepts, or it would reject the selected node again and again.
    if (volume.spec().has_claim_ref() || volume.deleting()) return std::vector<std::string>();
    return std::vector<std::string>{api::storage_class_of(volume)};
  });
  claims_.add_handler([changed](const auto& previous, const auto& current) {
    const PersistentVolumeClaim claim = current ? *current : *previous;
    changed(claim.ns(), claim.name());
  });
  volumes_.add_handler([changed](const auto& previous, const auto& current) {
    if (!current) return;
    const corev1::ObjectReference claim = current->spec().claim_ref();
    // A PV can reach the cache after the PVC that is bound to it.
    if (!previous || previous->spec() != current->spec() ||
        previous->labels() != current->labels() ||
        previous->annotations() != current->annotations())
      changed(claim.namespace_(), claim.name());
  });
  const auto any_changed = [changed](const auto&, const auto&) { changed("", ""); };
  classes_.add_handler(any_changed);
  csi_nodes_.add_handler(any_changed);
  drivers_.add_handler(any_changed);
}

Ptr<PersistentVolume> Storage::volume_of(PersistentVolumeClaim claim) const {
  const std::string& name = claim.spec().volume_name();
  return name.empty() ? nullptr : volumes_.get("", name);
}

PodVolumeClaims Storage::claims_of(const PodInfo& pod) const {
  PodVolumeClaims out;
  for (const std::string& name : pod.pvc_names) {
    const Ptr<PersistentVolumeClaim> claim = claims_.get(pod.key.ns, name);
    const corev1::PersistentVolumeClaimSpec spec = claim->spec();
    if (!claim) {
      out.unschedulable_reason = "persistentvolumeclaim \"" + name + "\" not found";
    } else if (claim->deleting()) {
      out.unschedulable_reason = "persistentvolumeclaim \"" + name + "\" is being deleted";
    } else if (claim->status().phase() == "Lost") {
      out.unschedulable_reason = "persistentvolumeclaim \"" + name +
                                 "\" bound to non-existent persistentvolume \"" +
                                 spec.volume_name() + "\"";
    } else if (is_ephemeral_claim(*pod.object, name) &&
               api::controller_of(*claim).uid() != pod.uid) {
      out.unschedulable_reason = "the pod does not own its ephemeral PVC \"" + name + "\"";
    }
    if (!out.unschedulable_reason.empty()) return out;
    const Ptr<PersistentVolume> volume = volume_of(*claim);
    if (volume && claim->status().phase() == "Bound") {
      out.bound_volumes.push_back(volume);
      continue;
    }
    const auto storage_class = classes_.get("", api::storage_class_of(*claim));
    const std::string& node = claim->annotations()[kSelectedNode];
    // The PVC's phase is written after its volume name. The pod keeps its node in between.
    const bool binding = !node.empty() && claim->annotations().contains(kBindCompleted);
    if (storage_class->volume_binding_mode() !=
            storagev1::VolumeBindingMode::kWaitForFirstConsumer ||
        (!spec.volume_name().empty() && !binding)) {
      out.unschedulable_reason = "pod has unbound immediate PersistentVolumeClaims";
      return out;
    }
    if (node.empty()) {
      // Several volumes of a pod may name one PVC.
      if (std::ranges::count(out.unbound_claims, claim) == 0) out.unbound_claims.push_back(claim);
    } else {
      out.selected_nodes.push_back(node);
    }
  }
  std::ranges::sort(out.unbound_claims, {}, [](const Ptr<PersistentVolumeClaim>& claim) {
    return api::storage_size(claim->spec().resources().requests());
  });
  return out;
}

std::string_view Storage::conflict_reason(PersistentVolumeClaim claim, const NodeInfo& node,
                                          std::set<std::string>& taken) const {
  const std::string name = api::storage_class_of(claim);
  const auto size = [](PersistentVolume v) { return api::storage_size(v.spec().capacity()); };
  Ptr<PersistentVolume> smallest;
  for (const Ptr<PersistentVolume>& volume : volumes_.by_index(kUnclaimedByClass, name)) {
    if (taken.contains(volume->name()) || (smallest && size(*volume) >= size(*smallest))) continue;
    if (api::volume_matches_claim(*volume, claim) && volume_fits(*volume, node)) smallest = volume;
  }
  if (smallest) {
    taken.insert(smallest->name());
    return "";
  }
  const auto storage_class = classes_.get("", name);
  if (!storage_class || storage_class->provisioner() == "kubernetes.io/no-provisioner" ||
      !allows_topology(*storage_class, node)) {
    return "node(s) didn't find available persistent volumes to bind";
  }
  return has_capacity(claim, *storage_class, node) ? ""
                                                   : "node(s) did not have enough free storage";
}

// Only drivers that opt in report their capacity ("Storage Capacity").
bool Storage::has_capacity(PersistentVolumeClaim claim, storagev1::StorageClass storage_class,
                           const NodeInfo& node) const {
  if (!drivers_.get("", storage_class.provisioner())->spec().storage_capacity()) return true;
  const api::Quantity size = api::storage_size(claim.spec().resources().requests());
  const auto all = capacities_.by_index(kCapacityByClass, storage_class.name());
  return std::ranges::any_of(all, [&](const Ptr<storagev1::CSIStorageCapacity>& c) {
    const auto limit = api::Quantity::parse(
        (c->has_maximum_volume_size() ? c->maximum_volume_size() : c->capacity()).as_string());
    const auto topology = api::LabelSelector::from(c->node_topology().json());
    return limit && *limit >= size && topology && topology->matches(node.labels);
  });
}

bool Storage::is_read_write_once_pod(const std::string& ns, const std::string& name) const {
  const Ptr<PersistentVolumeClaim> claim = claims_.get(ns, name);
  return claim->spec().access_modes().contains(
      corev1::PersistentVolumeAccessMode::kReadWriteOncePod);
}

void Storage::add_csi_volumes(const PodInfo& pod, std::set<CsiVolume>& out) const {
  for (const std::string& name : pod.pvc_names) {
    const Ptr<PersistentVolumeClaim> claim = claims_.get(pod.key.ns, name);
    if (!claim) continue;
    if (const Ptr<PersistentVolume> volume = volume_of(*claim)) {
      const auto csi = volume->spec().csi();
      if (csi.is_set()) out.insert({csi.driver(), csi.volume_handle()});
      continue;
    }
    // An unprovisioned volume counts against its provisioner's limit.
    const auto storage_class = classes_.get("", api::storage_class_of(*claim));
    if (storage_class) out.insert({storage_class->provisioner(), claim->key().to_string()});
  }
}

bool Storage::lacks_required_driver(const std::string& node, const std::string& driver) const {
  if (!drivers_.get("", driver)->spec().prevent_pod_scheduling_if_missing()) return false;
  const Ptr<storagev1::CSINode> csi_node = csi_nodes_.get("", node);
  return std::ranges::none_of(csi_node->spec().drivers(),
                              [&](auto installed) { return installed.name() == driver; });
}

std::vector<std::pair<std::string, std::int64_t>> Storage::volume_limits(
    const std::string& node) const {
  std::vector<std::pair<std::string, std::int64_t>> out;
  const Ptr<storagev1::CSINode> csi_node = csi_nodes_.get("", node);
  for (const auto driver : csi_node->spec().drivers()) {
    const auto allocatable = driver.allocatable();
    if (allocatable.has_count()) out.emplace_back(driver.name(), allocatable.count());
  }
  return out;
}

}  // namespace skiff::scheduler
