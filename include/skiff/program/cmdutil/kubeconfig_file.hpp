// Adds and removes a context in the user's kubeconfig, preserving all other content. Writes are
// atomic and take kubectl's lock.
#pragma once

#include <functional>
#include <string>

#include "skiff/api/value.hpp"

namespace skiff::cmdutil {

// In the pure functions below, `server_config` is a server's kubeconfig, with one cluster, user and
// context. Names do not prove ownership, since every server uses the same ones: a cluster entry
// belongs to `server_config` if it has the same CA and host, and a user entry if that CA issued its
// certificate.

// Whether the current context of `config` refers to the cluster of `server_config`.
bool is_current_cluster(const api::Value& config, const api::Value& server_config);
// Adds or updates the cluster, user and context of `server_config`, keeping the context's namespace
// and the current context. Returns their name: the first of NAME, NAME_2, ... that no foreign entry
// has in `config` or in `others`, the files that kubectl merges with it.
std::string add_context(api::Value& config, const api::Value& server_config,
                        const std::string& name, const api::Value& others = {});
// Removes the entries called `name` that belong to `server_config`, and returns whether there were
// any. If the context was current, `previous` becomes current, provided that `config` or `others`
// has it.
bool remove_context(api::Value& config, const api::Value& server_config, const std::string& name,
                    const std::string& previous, const api::Value& others = {});

// Writes a server's kubeconfig `text` to `path` with mode 0600. An earlier copy is replaced; a file
// with other entries keeps them, as with add_context(). Blocks; fails like change_kubeconfig().
Result<void> export_kubeconfig(const std::string& path, const std::string& text);

// Reads the kubeconfig at `path` (empty if missing), calls `change`, and writes it back if that
// returns true. Preserves owner and mode, and follows symlinks. Fails without touching a file that
// cannot be parsed or would not round-trip.
Result<void> change_kubeconfig(const std::string& path,
                               const std::function<bool(api::Value& config)>& change);

}  // namespace skiff::cmdutil
