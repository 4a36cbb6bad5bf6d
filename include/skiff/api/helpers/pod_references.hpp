// The API objects that a pod needs. Pure functions.
#pragma once

#include "skiff/api/views/core.hpp"

namespace skiff::api {

// Everything a pod refers to in its namespace: "secrets/NS/NAME", "serviceaccounts/NS/NAME", ...
std::vector<std::string> referenced_objects(const Value& pod);
// Whether the pod needs any API object, which a static pod and its mirror must not.
bool references_api_objects(corev1::Pod pod);

}  // namespace skiff::api
