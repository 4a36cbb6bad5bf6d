// The permissions of this feature, which docs/reference/default-roles.md justifies.
#pragma once

#include "skiff/controlplane/registry/extensions.hpp"

namespace skiff::ingress {

// The ServiceAccount of the Ingress and Gateway controllers.
inline constexpr const char* kControllerAccount = "ingress-controller";

// Adds the controllers' role, and what the proxy of each node reads.
void add_roles(registry::Extensions& registry);

}  // namespace skiff::ingress
