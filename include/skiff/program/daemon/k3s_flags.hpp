// The flags of `k3s server` and `k3s agent` that skiff does not have. Pure functions.
// docs/reference/k3s.md lists all flags.
#pragma once

#include <optional>

#include "skiff/program/daemon/settings.hpp"

namespace skiff::daemon {

// skiff's flag and value with the same effect, if there is one. Names have no dashes, and a switch
// has the value "true".
std::optional<KeyValue> translate_k3s_flag(std::string_view name, std::string_view value);
// Tells the user what to do instead; "" if k3s has no such flag.
std::string advice_for_k3s_flag(std::string_view name);

}  // namespace skiff::daemon
