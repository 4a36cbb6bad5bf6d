// The choice of a node's container runtime. A `socket` is that of a CRI runtime, or "" for the
// built-in one. The data directory records the last choice, for commands and for the next start.
// The functions read small files on the calling thread.
#pragma once

#include <string>

#include "skiff/node/runtime/remote.hpp"

namespace skiff::agent {

std::string last_runtime_socket(const std::string& data_dir);
// Whether the built-in runtime has state from this boot.
bool runtime_ran_since_boot(const std::string& data_dir);

runtime::RemoteOptions remote_options(const std::string& data_dir, const std::string& socket);
Result<std::unique_ptr<runtime::Runtime>> make_node_runtime(Env env, const std::string& data_dir,
                                                            const std::string& socket);

// Kills and removes the node's pods in the runtime that it used last. The node must be stopped.
// Continues after errors and returns the first.
Task<Result<void>> remove_all_pods(Env env, std::string data_dir);
// Records the choice. If it has changed, first removes the pods of the previous runtime, which
// would otherwise run twice.
Task<Result<void>> switch_runtime(Env env, std::string data_dir, std::string socket);

}  // namespace skiff::agent
