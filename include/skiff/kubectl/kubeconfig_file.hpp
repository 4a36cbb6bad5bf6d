// The user's own kubeconfig: a context is added to it and taken out again, and everything else in
// it stays what it was. Written as kubectl writes it: under kubectl's lock, and in one step.
#pragma once

#include <functional>
#include <string>

#include "skiff/api/value.hpp"

namespace skiff::kubectl {

// The file to read: `given`, else $KUBECONFIG, else skiff's own if it can be read, else
// ~/.kube/config.
std::string find_kubeconfig(const std::string& given);

// The file kubectl would write to: of $KUBECONFIG (`variable`, a list with colons) the first that
// exists, else its last; without it HOME/.kube/config.
std::string kubeconfig_to_change(const std::string& variable, const std::string& home);

// Puts cluster, user and context of `own` (a kubeconfig with one of each) into `config` under
// `name`, over those that have the name already, and makes it the current context. Returns the
// context that was current before. Pure.
std::string add_context(api::Value& config, const api::Value& own, const std::string& name);
// Takes them out. If it was current, `previous` is again, where it still exists. False when there
// was nothing to take out. Pure.
bool remove_context(api::Value& config, const std::string& name, const std::string& previous);

// Reads the kubeconfig at `path` (none: an empty one), lets `change` work on it, and writes it when
// that returns true. Owner and mode stay, links are followed. Anything that cannot be read, or
// would not read the same when written, is refused and left as it is.
Result<void> change_kubeconfig(const std::string& path,
                               const std::function<bool(api::Value& config)>& change);

}  // namespace skiff::kubectl
