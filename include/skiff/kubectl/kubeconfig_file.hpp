// Adds and removes a context in the user's kubeconfig, preserving all other content. Writes are
// atomic and take kubectl's lock.
#pragma once

#include <functional>
#include <string>

#include "skiff/api/value.hpp"

namespace skiff::kubectl {

// The file to read: `given`, else $KUBECONFIG, else skiff's own if it can be read, else
// ~/.kube/config.
std::string find_kubeconfig(const std::string& given);

// Returns the file that kubectl would write: the first existing entry of `variable` (the
// colon-separated $KUBECONFIG), else its last entry, or HOME/.kube/config if it is empty.
std::string kubeconfig_to_change(const std::string& variable, const std::string& home);

// Puts cluster, user and context of `own` (a kubeconfig with one of each) into `config` under
// `name`, replacing entries of that name, and makes it the current context. Returns the context
// that was current before. Pure.
std::string add_context(api::Value& config, const api::Value& own, const std::string& name);
// Removes the cluster, user and context `name`. If it was current, restores `previous` if that
// still exists. Returns false if there was nothing to remove. Pure.
bool remove_context(api::Value& config, const std::string& name, const std::string& previous);

// Reads the kubeconfig at `path` (empty if missing), calls `change`, and writes it back if that
// returns true. Preserves owner and mode, and follows symlinks. Fails without touching a file that
// cannot be parsed or would not round-trip.
Result<void> change_kubeconfig(const std::string& path,
                               const std::function<bool(api::Value& config)>& change);

}  // namespace skiff::kubectl
