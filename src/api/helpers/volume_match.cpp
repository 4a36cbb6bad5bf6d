// Matches PersistentVolumes to PersistentVolumeClaims (PVCs).
#include "skiff/api/volume_match.hpp"

#include <algorithm>

#include "skiff/api/selector.hpp"

namespace skiff::api {
namespace {

constexpr const char* kBetaStorageClassAnnotation = "volume.beta.kubernetes.io/storage-class";

bool has_access_modes(corev1::PersistentVolumeSpec volume,
                      corev1::PersistentVolumeClaimSpec claim) {
  return std::ranges::all_of(claim.access_modes(), [&](auto mode) {
    return volume.access_modes().contains(corev1::PersistentVolumeAccessMode::Constant{mode.str()});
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

bool volume_satisfies_claim(corev1::PersistentVolume volume, corev1::PersistentVolumeClaim claim) {
  const auto volume_spec = volume.spec();
  const auto claim_spec = claim.spec();
  const auto mode = [](auto spec) { return spec.volume_mode().json().as_string_or("Filesystem"); };
  return mode(volume_spec) == mode(claim_spec) &&
         volume_spec.volume_attributes_class_name() == claim_spec.volume_attributes_class_name() &&
         has_access_modes(volume_spec, claim_spec) &&
         storage_size(volume_spec.capacity()) >= storage_size(claim_spec.resources().requests());
}

bool volume_matches_claim(corev1::PersistentVolume volume, corev1::PersistentVolumeClaim claim) {
  return storage_class_of(volume) == storage_class_of(claim) &&
         volume_satisfies_claim(volume, claim) &&
         matches_selector(volume.labels(), claim.spec().selector());
}

}  // namespace skiff::api
