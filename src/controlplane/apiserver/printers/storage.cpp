// Table cells for storage kinds.
#include "printers/printers.hpp"

#include "skiff/api/helpers/default_class.hpp"
#include "skiff/api/views/resource.hpp"
#include "skiff/api/views/storage.hpp"
#include "skiff/api/volume_match.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver::print {
namespace {

namespace storagev1 = api::storagev1;

// In these two, `T` is a PersistentVolume or a PersistentVolumeClaim.
template <class T>
std::string volume_phase(T object) {
  return object.deleting() ? "Terminating" : object.status().phase();
}

template <class Spec>
std::string_view attributes_class(Spec spec) {
  return spec.has_volume_attributes_class_name()
             ? std::string_view(spec.volume_attributes_class_name())
             : kUnset;
}

Cells volume(const Value& o, WallTime now) {
  const corev1::PersistentVolume volume(o);
  const auto spec = volume.spec();
  const auto ref = spec.claim_ref();
  return row(name(o), spec.capacity()["storage"].as_string(),
             api::access_modes_text(spec.access_modes()),
             spec.persistent_volume_reclaim_policy().str(), volume_phase(volume),
             ref.is_set() ? ref.namespace_() + "/" + ref.name() : "", api::storage_class_of(volume),
             attributes_class(spec), volume.status().reason(), age(o, now),
             text_or(spec.volume_mode().str(), kUnset));
}

Cells claim(const Value& o, WallTime now) {
  const corev1::PersistentVolumeClaim claim(o);
  const auto spec = claim.spec();
  const auto bound = spec.volume_name().empty() ? api::absent<corev1::PersistentVolumeClaimStatus>()
                                                : claim.status();
  return row(
      name(o), volume_phase(claim), spec.volume_name(),
      text_or(bound.capacity()["storage"].as_string(), spec.volume_name().empty() ? "" : "0"),
      api::access_modes_text(bound.access_modes()), api::storage_class_of(claim),
      attributes_class(spec), age(o, now), text_or(spec.volume_mode().str(), kUnset));
}

Cells storage_class(const Value& o, WallTime now) {
  const storagev1::StorageClass c(o);
  const bool is_default = api::is_default_class(c.metadata(), api::kDefaultStorageClassAnnotations);
  return row(name(o) + (is_default ? " (default)" : ""), c.provisioner(),
             text_or(c.reclaim_policy().str(), "Delete"),
             text_or(c.volume_binding_mode().str(), "Immediate"), c.allow_volume_expansion(),
             age(o, now));
}

Cells volume_attachment(const Value& o, WallTime now) {
  const storagev1::VolumeAttachment attachment(o);
  const auto spec = attachment.spec();
  return row(name(o), spec.attacher(), spec.source().persistent_volume_name(), spec.node_name(),
             attachment.status().attached(), age(o, now));
}

Cells volume_attributes_class(const Value& o, WallTime now) {
  return row(name(o), storagev1::VolumeAttributesClass(o).driver_name(), age(o, now));
}

Cells csi_node(const Value& o, WallTime now) {
  return row(name(o), storagev1::CSINode(o).spec().drivers().size(), age(o, now));
}

Cells csi_driver(const Value& o, WallTime now) {
  const auto spec = storagev1::CSIDriver(o).spec();
  std::vector<std::string> audiences, modes;
  for (const auto request : spec.token_requests()) audiences.push_back(request.audience());
  for (const Value& mode : spec.volume_lifecycle_modes().json().items())
    modes.push_back(mode.as_string());
  return row(name(o), !spec.has_attach_required() || spec.attach_required(),
             spec.pod_info_on_mount(), spec.storage_capacity(),
             audiences.empty() ? std::string(kUnset) : join(audiences, ","),
             spec.requires_republish(), or_none(join(modes, ",")), age(o, now));
}

Cells resource_claim(const Value& o, WallTime now) {
  const api::resourcev1::ResourceClaim claim(o);
  std::vector<std::string> states;
  if (claim.deleting()) states.emplace_back("deleted");
  if (claim.status().has_allocation()) {
    states.emplace_back("allocated");
    if (!claim.status().reserved_for().empty()) states.emplace_back("reserved");
  }
  return row(name(o), text_or(join(states, ","), "pending"), age(o, now));
}

Cells resource_slice(const Value& o, WallTime now) {
  const auto spec = api::resourcev1::ResourceSlice(o).spec();
  return row(name(o), spec.node_name(), spec.driver(), spec.pool().name(), age(o, now));
}

}  // namespace

constexpr KindPrinters kStorageKinds = {
    {"PersistentVolume", volume},
    {"PersistentVolumeClaim", claim},
    {"StorageClass", storage_class},
    {"VolumeAttributesClass", volume_attributes_class},
    {"VolumeAttachment", volume_attachment},
    {"CSINode", csi_node},
    {"CSIDriver", csi_driver},
    {"ResourceClaim", resource_claim},
    {"ResourceSlice", resource_slice},
};

}  // namespace skiff::apiserver::print
