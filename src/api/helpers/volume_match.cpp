// Matches PersistentVolumes to PersistentVolumeClaims (PVCs).
#include "skiff/api/volume_match.hpp"

#include <algorithm>

#include "skiff/api/helpers/views.hpp"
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

bool matches_selector(const Value& labels, const Value& selector) {
  if (selector.is_null()) return true;
  const auto parsed = LabelSelector::from(selector);
  return parsed && parsed->matches(labels);
}

}  // namespace

std::string storage_class_of(const Value& object) {
  const auto annotations = object_meta(object).annotations();
  if (annotations.contains(kBetaStorageClassAnnotation))
    return annotations[kBetaStorageClassAnnotation];
  // A PersistentVolume has the field at the same path.
  return corev1::PersistentVolumeClaim(object).spec().storage_class_name();
}

Quantity storage_size(const Value& resources) {
  const auto size = Quantity::parse(resources["storage"].as_string_or("0"));
  return size ? *size : Quantity();
}

bool volume_matches_claim(const Value& volume, const Value& claim) {
  const auto volume_spec = corev1::PersistentVolume(volume).spec();
  const auto claim_spec = corev1::PersistentVolumeClaim(claim).spec();
  const auto mode = [](auto spec) { return spec.volume_mode().json().as_string_or("Filesystem"); };
  return storage_class_of(volume) == storage_class_of(claim) &&
         mode(volume_spec) == mode(claim_spec) &&
         volume_spec.volume_attributes_class_name() == claim_spec.volume_attributes_class_name() &&
         has_access_modes(volume_spec, claim_spec) &&
         matches_selector(object_meta(volume).labels().json(), claim_spec.selector().json()) &&
         storage_size(volume_spec.capacity().json()) >=
             storage_size(claim_spec.resources().requests().json());
}

}  // namespace skiff::api
