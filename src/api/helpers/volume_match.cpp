// Matches PersistentVolumes to PersistentVolumeClaims (PVCs).
#include "skiff/api/volume_match.hpp"

#include <algorithm>

#include "skiff/api/selector.hpp"

namespace skiff::api {
namespace {

constexpr const char* kOldClass = "volume.beta.kubernetes.io/storage-class";

bool has_modes(const Value& volume, const Value& claim) {
  const auto offered = volume["accessModes"].items();
  return std::ranges::all_of(claim["accessModes"].items(), [&](const Value& mode) {
    return std::find(offered.begin(), offered.end(), mode) != offered.end();
  });
}

bool selected(const Value& labels, const Value& selector) {
  if (selector.is_null()) return true;
  const auto wanted = LabelSelector::from(selector);
  return wanted && wanted->matches(labels);
}

}  // namespace

std::string storage_class_of(const Value& object) {
  const std::string& old = object["metadata"]["annotations"][kOldClass].as_string();
  return old.empty() ? object["spec"]["storageClassName"].as_string() : old;
}

Quantity storage_size(const Value& resources) {
  const auto size = Quantity::parse(resources["storage"].as_string_or("0"));
  return size ? *size : Quantity();
}

bool volume_matches_claim(const Value& volume, const Value& claim) {
  const Value& has = volume["spec"];
  const Value& wants = claim["spec"];
  const auto same = [&](const char* field, std::string_view usual) {
    return has[field].as_string_or(usual) == wants[field].as_string_or(usual);
  };
  return storage_class_of(volume) == storage_class_of(claim) && same("volumeMode", "Filesystem") &&
         same("volumeAttributesClassName", "") && has_modes(has, wants) &&
         selected(volume["metadata"]["labels"], wants["selector"]) &&
         storage_size(has["capacity"]) >= storage_size(wants["resources"]["requests"]);
}

}  // namespace skiff::api
