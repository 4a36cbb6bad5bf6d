// Connection setup shared by the commands that talk to a running server.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "skiff/api/value.hpp"
#include "skiff/client/http_client.hpp"

namespace skiff::app {

inline constexpr const char* kNoCluster =
    "no cluster is known here (skiff up makes one; --data-dir and --kubeconfig name others)";

// Which kubeconfig a command means: `given`; else that of the server with this data directory; and
// where the default directory has no server, the one kubectl takes, which knows clusters of
// `skiff up`.
std::string kubeconfig_for(const std::string& data_dir, const std::string& given);

// The server of kubeconfig_for(). unavailable when there is no such file.
Task<Result<std::shared_ptr<client::HttpClient>>> connect_remote(Env env, std::string data_dir,
                                                                 std::string kubeconfig);
// GET, and the answer as a document.
Task<Result<api::Value>> ask_remote(client::HttpClient* client, std::string path);

// Runs `command` on a loop of its own; the exit code. What went wrong is printed in one line.
int run_command(const std::string& name, const std::function<Task<Result<void>>(Env)>& command);

}  // namespace skiff::app
