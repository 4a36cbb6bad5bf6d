// The ConfigMaps in kube-system that the API server itself maintains.
#pragma once

#include <functional>

#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::apiserver {

// For a write that the API server makes in its own name.
registry::WriteContext own_write_context();

// Returns the wanted data, given the current data (null if there is none). Applying it to its own
// result must change nothing.
using ConfigMapData = std::function<api::Value(const api::Value& data, WallTime now)>;

// Restores the ConfigMap whenever it is changed or deleted, and writes nothing otherwise. Watches
// one store key until cancelled.
Task<void> sync_system_config_map(Env env, registry::Registry* registry, std::string name,
                                  ConfigMapData wanted);

}  // namespace skiff::apiserver
