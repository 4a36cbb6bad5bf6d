// The way from this server to the pods of a Service: straight to one of its ready endpoints, so
// that it works wherever the server stands.
#pragma once

#include <string>

#include "skiff/registry/registry.hpp"

namespace skiff::apiserver {

// "10.42.0.7:8444" for a reference {namespace, name, port: 443 unless it says}. unavailable, worded
// as upstream words it, when there is nobody to talk to.
Result<std::string> endpoint_of(registry::Registry& registry, const api::Value& reference);

}  // namespace skiff::apiserver
