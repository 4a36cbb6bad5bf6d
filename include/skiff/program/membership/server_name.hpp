// Keeps agents from using a server's node name, or the names and addresses in its certificate.
#pragma once

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/program/membership/certificates.hpp"

namespace skiff::membership {

// Fails if an agent holds this server's node name. Otherwise spawns a task in `group` that records
// the reservation as soon as the store accepts writes. `registry` outlives that task.
Task<Result<void>> reserve_server_name(registry::Registry* registry, TaskGroup* group,
                                       std::string name, const Identity* identity);

}  // namespace skiff::membership
