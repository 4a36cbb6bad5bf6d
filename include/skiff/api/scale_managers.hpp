// The field managers of a Scale. It is managed as an object of its own, whose one owned field,
// spec.replicas, stands for the replica count of the scaled object. Pure functions on
// metadata.managedFields as compact JSON, where "" is an empty list.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::api {

// Returns the path of the replica count in a version of the scaled kind ("apps/v1"): null if there
// is no such version, and empty if it cannot be scaled.
using ReplicasPaths = std::function<const std::vector<std::string>*(std::string_view api_version)>;

// Returns the managedFields of an object's Scale: the managers of its count. Fails with bad_request
// if the list is malformed.
Result<std::string> managers_of_scale(std::string_view of_object, const ReplicasPaths& paths);

// Returns the managedFields of an object once its Scale has the managers `of_scale`. New managers
// get `api_version`, which must have a path. Those of unknown versions are dropped.
Result<std::string> with_managers_of_scale(std::string_view of_object, std::string_view of_scale,
                                           std::string_view api_version,
                                           const ReplicasPaths& paths);

}  // namespace skiff::api
