#include "plugins/storage.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/helpers/scheduling.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/volume_match.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::scheduler {
namespace {

using corev1::PersistentVolume;
using corev1::PersistentVolumeClaim;

constexpr const char* kByClaimOrClass = "scheduler: volumes by claim, or else by class";
constexpr const char* kBoundByVolume = "scheduler: bound claims by volume";
constexpr const char* kAttachmentsByNode = "scheduler: attachments by node";
constexpr const char* kCapacityByClass = "scheduler: capacities by class";

// A node must match all expressions of one of the allowedTopologies, if there are any.
bool allows_topology(storagev1::StorageClass storage_class, const NodeInfo& node) {
  const auto terms = storage_class.allowed_topologies();
  return terms.empty() || std::ranges::any_of(terms, [&](corev1::TopologySelectorTerm term) {
           if (term.match_label_expressions().empty()) return false;
           return std::ranges::all_of(term.match_label_expressions(), [&](auto expression) {
             const api::String* label = node.label(expression.key());
             return label != nullptr && expression.values().contains(*label);
           });
         });
}

bool is_ephemeral_claim(corev1::Pod pod, const std::string& name) {
  return std::ranges::any_of(pod.spec().volumes(), [&](corev1::Volume volume) {
    return volume.has_ephemeral() && api::pvc_name(pod, volume) == name;
  });
}

// Why the pod cannot use its PVC `name`, or "".
std::string unusable_reason(const PodInfo& pod, const std::string& name,
                            PersistentVolumeClaim claim) {
  const bool ephemeral = is_ephemeral_claim(*pod.object, name);
  const std::string what = fmt::format("persistentvolumeclaim \"{}\"", name);
  if (!claim.is_set()) {
    return ephemeral ? "waiting for ephemeral volume controller to create the " + what
                     : what + " not found";
  }
  if (claim.status().phase() == "Lost") {
    return fmt::format("{} bound to non-existent persistentvolume \"{}\"", what,
                       claim.spec().volume_name());
  }
  if (claim.deleting()) return what + " is being deleted";
  if (!ephemeral || api::controller_of(claim).uid() == pod.uid) return "";
  return fmt::format("PVC {} was not created for pod {} (pod is not owner)",
                     claim.key().to_string(), pod.key.to_string());
}

template <class T>
client::Write reservation_write(api::Document<T> object) {
  client::Write write;
  write.type = client::Write::Type::update;
  write.ref = client::ref_of<T>().at(object->key());
  write.object = std::move(object).release();
  return write;
}

}  // namespace

bool volume_fits(PersistentVolume volume, const NodeInfo& node) {
  return api::volume_allows_node(volume.json(), node.labels, node.name);
}

Storage::Storage(client::InformerFactory& informers,
                 std::function<void(const std::string&, const std::string&)> changed)
    : claims_(informers),
      volumes_(informers),
      classes_(informers),
      csi_nodes_(informers),
      drivers_(informers),
      capacities_(informers),
      attachments_(informers) {
  capacities_.add_index(kCapacityByClass, [](storagev1::CSIStorageCapacity capacity) {
    return std::vector<std::string>{capacity.storage_class_name()};
  });
  capacities_.add_handler([changed](const auto&, const auto& current) {
    if (current) changed("", "");
  });
  attachments_.add_index(kAttachmentsByNode, [](storagev1::VolumeAttachment attachment) {
    return std::vector<std::string>{attachment.spec().node_name()};
  });
  attachments_.add_handler([changed](const auto&, const auto& current) {
    if (!current) changed("", "");
  });
  volumes_.add_index(kByClaimOrClass, [](PersistentVolume volume) -> std::vector<std::string> {
    if (volume.spec().has_claim_ref()) return {api::claim_key(volume).to_string()};
    return {api::storage_class_of(volume)};
  });
  claims_.add_index(kBoundByVolume, [](PersistentVolumeClaim claim) -> std::vector<std::string> {
    if (claim.status().phase() != "Bound") return {};
    return {claim.spec().volume_name()};
  });
  claims_.add_handler([this, changed](const auto& previous, const auto& current) {
    const PersistentVolumeClaim claim = current ? *current : *previous;
    unreserve(claim.uid());
    changed(claim.ns(), claim.name());
    const Ptr<PersistentVolume> volume = volume_of(claim);
    if (!current && volume && !volume->spec().has_claim_ref()) changed("", "");
  });
  volumes_.add_handler([this, changed](const auto& previous, const auto& current) {
    unreserve(previous->uid());
    const corev1::ObjectReference former = previous->spec().claim_ref();
    if (former.is_set()) changed(former.namespace_(), former.name());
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
  const auto& name = claim.spec().volume_name();
  return name.empty() ? nullptr : volumes_.get("", name);
}

UnboundClaim Storage::describe_unbound(const Ptr<PersistentVolumeClaim>& claim) const {
  if (assumed_.contains(claim->uid())) return {claim, nullptr, assumed_.at(claim->uid()), {}};
  UnboundClaim out{claim, nullptr, claim->annotations()[api::kSelectedNode], {}};
  if (!out.selected_node.empty()) return out;
  for (const std::string& key : {claim->key().to_string(), api::storage_class_of(*claim)}) {
    for (const Ptr<PersistentVolume>& volume : volumes_.by_index(kByClaimOrClass, key)) {
      const auto assumed = assumed_.find(volume->uid());
      if (assumed != assumed_.end() && assumed->second != claim->uid()) continue;
      if (!api::volume_matches_claim(*volume, *claim)) continue;
      if (assumed != assumed_.end() || volume->spec().has_claim_ref())
        return {claim, volume, "", {}};
      // A volume whose claimRef was removed returns to the claim that has its data.
      if (claims_.count_by_index(kBoundByVolume, volume->name()) == 0)
        out.candidates.push_back(volume);
    }
  }
  std::ranges::sort(out.candidates, {}, [](const Ptr<PersistentVolume>& volume) {
    return api::storage_size(volume->spec().capacity());
  });
  return out;
}

PodVolumeClaims Storage::claims_of(const PodInfo& pod) const {
  PodVolumeClaims out;
  for (const std::string& name : pod.pvc_names) {
    const Ptr<PersistentVolumeClaim> claim = claims_.get(pod.key.ns, name);
    if (std::string reason = unusable_reason(pod, name, *claim); !reason.empty()) {
      out.unschedulable_reason = std::move(reason);
      return out;
    }
    const auto& volume_name = claim->spec().volume_name();
    const bool bound = claim->status().phase() == "Bound";
    if (!bound) out.all_bound = false;
    const auto storage_class = classes_.get("", api::storage_class_of(*claim));
    const bool delayed =
        storage_class->volume_binding_mode() == storagev1::VolumeBindingMode::kWaitForFirstConsumer;
    if (bound || claim->annotations().contains(api::kBindCompleted)) {
      out.bound_volumes.push_back(volume_of(*claim));
      if (!out.bound_volumes.back())
        out.unschedulable_reason = fmt::format("persistentvolume \"{}\" not found", volume_name);
    } else if (!delayed || !volume_name.empty()) {
      out.unschedulable_reason = "pod has unbound immediate PersistentVolumeClaims";
    } else if (std::ranges::count(out.unbound_claims, claim, &UnboundClaim::claim) == 0) {
      out.unbound_claims.push_back(describe_unbound(claim));  // several volumes may name one PVC
    }
  }
  std::ranges::sort(out.unbound_claims, {}, [](const UnboundClaim& unbound) {
    return api::storage_size(unbound.claim->spec().resources().requests());
  });
  return out;
}

Result<std::vector<Ptr<PersistentVolume>>> Storage::find_volumes(const PodVolumeClaims& claims,
                                                                 const NodeInfo& node) const {
  constexpr const char* kNoVolume = "node(s) didn't find available persistent volumes to bind";
  std::vector<Ptr<PersistentVolume>> out;
  for (const UnboundClaim& unbound : claims.unbound_claims) {
    const auto found = std::ranges::find_if(unbound.candidates, [&](const auto& volume) {
      return std::ranges::count(out, volume) == 0 && volume_fits(*volume, node);
    });
    out.push_back(found != unbound.candidates.end() ? *found : unbound.reserved_volume);
    if (unbound.reserved_volume && !volume_fits(*unbound.reserved_volume, node))
      return unavailable(kNoVolume);
    // Capacity is not checked again: the claim's own volume may have used it up.
    if (out.back() || unbound.selected_node == node.name) continue;
    const auto storage_class = classes_.get("", api::storage_class_of(*unbound.claim));
    if (!unbound.selected_node.empty() ||
        storage_class->provisioner() == "kubernetes.io/no-provisioner" ||
        !allows_topology(*storage_class, node)) {
      return unavailable(kNoVolume);
    }
    if (!has_capacity(*unbound.claim, *storage_class, node))
      return unavailable("node(s) did not have enough free storage");
  }
  return out;
}

std::vector<client::Write> Storage::reserve(const PodVolumeClaims& claims, const NodeInfo& node) {
  std::vector<client::Write> out;
  const auto volumes = find_volumes(claims, node);
  Budget bytes(1U << 20U);
  for (std::size_t i = 0; volumes && i < volumes->size() && !bytes.exceeded(); ++i) {
    const UnboundClaim& unbound = claims.unbound_claims[i];
    if (unbound.reserved_volume || !unbound.selected_node.empty()) continue;
    if (const Ptr<PersistentVolume>& volume = (*volumes)[i]) {
      assumed_[volume->uid()] = unbound.claim->uid();
      out.push_back(reservation_write(api::bound_volume(*volume, *unbound.claim)));
    } else {
      assumed_[unbound.claim->uid()] = node.name;
      api::Document<PersistentVolumeClaim> next(*unbound.claim);
      next.edit().metadata().annotations().set(api::kSelectedNode, node.name);
      out.push_back(reservation_write(std::move(next)));
    }
    bytes.spend(out.back().object.footprint());
  }
  return out;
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

void Storage::add_attached_volumes(const std::string& node, std::set<CsiVolume>& out) const {
  for (const auto& attachment : attachments_.by_index(kAttachmentsByNode, node)) {
    const auto volume = volumes_.get("", attachment->spec().source().persistent_volume_name());
    const auto csi = volume->spec().csi();
    if (csi.is_set()) out.insert({csi.driver(), csi.volume_handle()});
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
