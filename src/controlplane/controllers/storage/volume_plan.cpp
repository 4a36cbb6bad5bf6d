#include "storage/volume_plan.hpp"

#include <algorithm>
#include <filesystem>

#include "skiff/api/wellknown/virtual_node.hpp"
#include "skiff/lib/base/c_string.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

api::Quantity capacity_of(Pv volume) { return api::storage_size(volume.spec().capacity()); }

bool is_for_several_nodes(Pvc claim) {
  const auto modes = claim.spec().access_modes();
  return modes.contains(corev1::PersistentVolumeAccessMode::kReadWriteMany) ||
         modes.contains(corev1::PersistentVolumeAccessMode::kReadOnlyMany);
}

void set_local_metadata(Editor<metav1::ObjectMeta> metadata, Pvc claim, corev1::Node node) {
  using namespace wellknown::local_path;
  metadata.labels().set(kLocalNode, node.name());
  const auto annotations = metadata.annotations();
  annotations.set(kProvisionedBy, kLocalPath);
  if (claim.annotations().contains(kRestoreFrom)) {
    annotations.set(kRestoreFrom, claim.annotations()[kRestoreFrom]);
  }
  for (const metav1::OwnerReference owner : claim.metadata().owner_references()) {
    if (owner.kind() == "Pod") annotations.set(kEphemeral, "");
  }
  // A virtual node has no directory that would have to be removed.
  if (wellknown::is_virtual(node.json())) return;
  metadata.finalizers().add(kLocalFinalizer);
  annotations.set(kDirectory, kUnused);
}

Result<std::string> volume_directory(api::storagev1::StorageClass storage_class,
                                     corev1::Node node) {
  if (wellknown::is_virtual(node.json())) return std::string("/virtual");
  const auto& usual = node.annotations()[kLocalDirectory];
  if (usual.empty())
    return unavailable(fmt::format("node {} has no directory for local-path volumes", node.name()));
  const std::filesystem::path given = storage_class.parameters()[kNodePath].view();
  if (given.empty()) return usual;
  const std::string path = (given / "").lexically_normal().parent_path();
  const auto allowed = split(node.annotations()[wellknown::local_path::kNodePaths], ',');
  if (path == usual || (given.is_absolute() && std::ranges::count(allowed, path) > 0)) return path;
  return unavailable(
      fmt::format("node {} does not offer the nodePath {}; add it to --local-storage-paths there, "
                  "or limit the class with allowedTopologies",
                  node.name(), given.string()));
}

}  // namespace

bool has_other_volume(Pvc claim, Pv volume) {
  return !claim.spec().volume_name().empty() && claim.spec().volume_name() != volume.name();
}

Ptr<Pv> best_volume(Pvc claim, std::span<const Ptr<Pv>> volumes) {
  const auto modes = [](auto spec) { return spec.access_modes().size(); };
  const auto rank = [&](Pv volume) { return std::pair(modes(volume.spec()), capacity_of(volume)); };
  const std::pair requested(modes(claim.spec()),
                            api::storage_size(claim.spec().resources().requests()));
  Ptr<Pv> best;
  for (const Ptr<Pv>& volume : volumes) {
    if (!api::volume_matches_claim(*volume, claim)) continue;
    if (volume->spec().has_claim_ref()) return volume;
    if (rank(*volume) == requested) return volume;  // no better one satisfies the PVC
    if (!best || rank(*volume) < rank(*best)) best = volume;
  }
  return best;
}

Document<Pvc> bound_claim(Pvc claim, const std::string& volume) {
  Document out(claim);
  const auto annotations = out.edit().metadata().annotations();
  if (claim.spec().volume_name().empty()) annotations.set(kBoundByController, "yes");
  annotations.set(kBindCompleted, "yes");
  out.edit().spec().set_volume_name(volume);
  return out;
}

Document<corev1::PersistentVolumeClaimStatus> bound_status(Pvc claim, Pv volume) {
  const corev1::PersistentVolumeSpec spec = volume.spec();
  const bool was_bound = claim.status().phase() == "Bound";
  Document status(claim.status());
  // After binding, the driver maintains this field.
  if (!was_bound && spec.has_volume_attributes_class_name()) {
    status.edit().set_current_volume_attributes_class_name(spec.volume_attributes_class_name());
  }
  status.edit().set_phase("Bound").set_access_modes(spec.access_modes());
  if (was_bound) return status;  // whoever expands the volume reports the new capacity
  status.edit().set_capacity(spec.capacity());
  // The file system has yet to be expanded.
  const auto& size = volume.annotations()["volume.alpha.kubernetes.io/pre-resize-capacity"];
  if (api::Quantity::parse(size)) status.edit().capacity().set("storage", Value(size));
  return status;
}

Result<Document<Pv>> local_volume(Pvc claim, api::storagev1::StorageClass storage_class,
                                  corev1::Node node,
                                  const std::optional<std::string>& shared_label) {
  constexpr const char* kHostname = "kubernetes.io/hostname";
  SKIFF_TRY(const std::string directory, volume_directory(storage_class, node));
  SKIFF_CHECK(CString::from(directory, "the directory of node " + node.name()));
  const corev1::PersistentVolumeMode mode = claim.spec().volume_mode();
  if (!mode.empty() && mode != corev1::PersistentVolumeMode::kFilesystem) {
    return invalid("local-path volumes are directories: volumeMode must be Filesystem");
  }
  // An empty directory would pass for the copy.
  if ((claim.spec().has_data_source() || claim.spec().has_data_source_ref()) &&
      !claim.annotations().contains(wellknown::local_path::kRestoreFrom)) {
    return invalid("local-path volumes cannot have a dataSource; use a CSI driver's StorageClass");
  }
  const std::string name = "pvc-" + claim.uid();
  Document<Pv> volume;
  set_local_metadata(volume.edit().metadata().set_name(name), claim, node);
  const auto spec = volume.edit().spec();
  spec.capacity().set("storage", claim.spec().resources().requests()["storage"]);
  spec.set_access_modes(claim.spec().access_modes())
      .set_storage_class_name(storage_class.name())
      .set_persistent_volume_reclaim_policy(corev1::PersistentVolumeReclaimPolicy::kDelete)
      .set_volume_mode(corev1::PersistentVolumeMode::kFilesystem);
  if (!storage_class.reclaim_policy().empty()) {
    spec.set_persistent_volume_reclaim_policy(storage_class.reclaim_policy());
  }
  spec.local().set_path(directory + "/" + name);
  const auto term = spec.node_affinity().required().node_selector_terms().add();
  if (shared_label && is_for_several_nodes(claim) && node.labels().contains(*shared_label)) {
    term.match_expressions().add().set_key(*shared_label).set_operator("Exists");
    volume.edit().metadata().annotations().set(wellknown::local_path::kShared, "");
    return bound_volume(*volume, claim);
  }
  const auto requirement = term.match_expressions().add().set_key(kHostname).set_operator("In");
  const auto& host = node.labels()[kHostname];
  requirement.values().add(host.empty() ? node.name() : host);
  if (host != node.name()) {  // a node can give itself another's label
    term.match_fields().add().set_key("metadata.name").set_operator("In").values().add(node.name());
  }
  return bound_volume(*volume, claim);
}

}  // namespace skiff::controllers
