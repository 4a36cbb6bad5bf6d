// The admission plugins that need only the local store. The API server adds the others.
#pragma once

#include "core/core.hpp"

namespace skiff::registry::admission {

// Enabled or not. They must not outlive `core`.
std::vector<PluginEntry> builtin_plugins(Core& core);

}  // namespace skiff::registry::admission
