// The admission plugins that need only the local store. The API server adds the others.
#pragma once

#include "core.hpp"

namespace skiff::registry::admission {

// Enabled or not. They must not outlive `core`.
std::vector<PluginEntry> builtin_plugins(Core& core);

// Runs the synchronous part of the mutating phase on an object in its stored form, or on a Binding.
// `old` is null on create. May be repeated on its own result.
Result<void> mutate(Call& call, Value& doc, const Value* old);

}  // namespace skiff::registry::admission
