// Resolves a Service to one of its ready endpoints, which the API server connects to directly so
// that it works wherever the server runs.
#pragma once

#include <string>

#include "skiff/registry/registry.hpp"

namespace skiff::apiserver {

// "10.42.0.7:8444" for a reference {namespace, name, port: 443 unless it says}. unavailable, worded
// as upstream words it, when there is nobody to talk to.
Result<std::string> endpoint_of(registry::Registry& registry, const api::Value& reference);

}  // namespace skiff::apiserver
