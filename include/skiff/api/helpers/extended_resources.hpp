// Extended resources that a DeviceClass provides (KEP-5004).
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/api/object.hpp"

namespace skiff::api {

// The annotation of the ResourceClaim that the scheduler creates for a pod's extended resources.
inline constexpr const char* kExtendedResourceClaim =
    "resource.kubernetes.io/extended-resource-claim";

// Maps each implicit and explicit extended resource name to the name of its DeviceClass. Of classes
// with the same explicit name, the newest wins, and among those the first in `device_classes`.
std::map<std::string, std::string, std::less<>> extended_resource_classes(
    const std::vector<ObjectPtr>& device_classes);

// Whether `name` is outside the kubernetes.io domain, such as example.com/gpu.
inline bool is_extended_resource(std::string_view name) {
  return name.find('/') != name.npos && name.find("kubernetes.io/") == name.npos &&
         !name.starts_with("requests.");
}

}  // namespace skiff::api
