// Matches PersistentVolumes to PersistentVolumeClaims (PVCs).
#include "skiff/api/volume_match.hpp"

#include <algorithm>
#include <set>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

constexpr const char* kBetaStorageClassAnnotation = "volume.beta.kubernetes.io/storage-class";

bool has_access_modes(corev1::PersistentVolumeSpec volume,
                      corev1::PersistentVolumeClaimSpec claim) {
  std::set<std::string_view> seen;  // validation allows any number of repetitions
  return std::ranges::all_of(claim.access_modes(), [&](auto mode) {
    return !seen.insert(mode.str()).second ||
           volume.access_modes().contains(corev1::PersistentVolumeAccessMode::Constant{mode.str()});
  });
}

bool matches_selector(MapView<std::string> labels, metav1::LabelSelector selector) {
  if (!selector.is_set()) return true;
  const auto parsed = LabelSelector::from(selector.json());
  return parsed && parsed->matches(labels.json());
}

// The annotation overrides the field, even if it is empty.
template <class T>
std::string effective_storage_class(T object) {
  const auto annotations = object.annotations();
  if (annotations.contains(kBetaStorageClassAnnotation))
    return annotations[kBetaStorageClassAnnotation];
  return object.spec().storage_class_name();
}

}  // namespace

std::string storage_class_of(corev1::PersistentVolumeClaim claim) {
  return effective_storage_class(claim);
}

std::string storage_class_of(corev1::PersistentVolume volume) {
  return effective_storage_class(volume);
}

Quantity storage_size(MapView<Value> resources) {
  const auto size = Quantity::parse(resources["storage"].as_string_or("0"));
  return size ? *size : Quantity();
}

NamespacedName claim_key(corev1::PersistentVolume volume) {
  const corev1::ObjectReference claim = volume.spec().claim_ref();
  return {claim.namespace_(), claim.name()};
}

bool prebound_to(corev1::PersistentVolume volume, corev1::PersistentVolumeClaim claim) {
  const corev1::ObjectReference ref = volume.spec().claim_ref();
  return ref.name() == claim.name() && ref.namespace_() == claim.ns() &&
         (ref.uid().empty() || ref.uid() == claim.uid());
}

Document<corev1::PersistentVolume> bound_volume(corev1::PersistentVolume volume,
                                                corev1::PersistentVolumeClaim claim) {
  Document out(volume);
  if (!volume.spec().has_claim_ref()) {
    out.edit().metadata().annotations().set(kBoundByController, "yes");
  }
  Document<corev1::ObjectReference> ref;
  ref.edit()
      .set_api_version(corev1::PersistentVolumeClaim::kResource.api_version)
      .set_kind(corev1::PersistentVolumeClaim::kResource.kind)
      .set_namespace(claim.ns())
      .set_name(claim.name())
      .set_uid(claim.uid())
      .set_resource_version(claim.resource_version());
  out.edit().spec().set_claim_ref(std::move(ref));
  return out;
}

std::string_view volume_mismatch(corev1::PersistentVolume volume,
                                 corev1::PersistentVolumeClaim claim) {
  const auto offered = volume.spec();
  const auto wanted = claim.spec();
  const auto mode = [](auto spec) { return spec.volume_mode().json().as_string_or("Filesystem"); };
  if (storage_size(offered.capacity()) < storage_size(wanted.resources().requests()))
    return "requested PV is too small";
  if (!offered.has_claim_ref() && storage_class_of(volume) != storage_class_of(claim))
    return "storageClassName does not match";
  if (offered.volume_attributes_class_name() != wanted.volume_attributes_class_name())
    return "volumeAttributesClassName does not match";
  if (mode(offered) != mode(wanted)) return "incompatible volumeMode";
  return has_access_modes(offered, wanted) ? "" : "incompatible accessMode";
}

bool volume_matches_claim(corev1::PersistentVolume volume, corev1::PersistentVolumeClaim claim) {
  if (volume.deleting() || !volume_mismatch(volume, claim).empty()) return false;
  if (volume.spec().has_claim_ref()) return prebound_to(volume, claim);
  return matches_selector(volume.labels(), claim.spec().selector());
}

std::string access_modes_text(ListView<corev1::PersistentVolumeAccessMode> modes) {
  using Mode = corev1::PersistentVolumeAccessMode;
  constexpr std::pair<Mode::Constant, const char*> kAbbreviations[] = {
      {Mode::kReadWriteOnce, "RWO"},
      {Mode::kReadOnlyMany, "ROX"},
      {Mode::kReadWriteMany, "RWX"},
      {Mode::kReadWriteOncePod, "RWOP"}};
  std::vector<std::string> out;
  for (const auto& [mode, abbreviation] : kAbbreviations) {
    if (modes.contains(mode)) out.emplace_back(abbreviation);
  }
  return join(out, ",");
}

}  // namespace skiff::api
