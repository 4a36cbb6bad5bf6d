// Connection setup shared by the commands that talk to a running server.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "skiff/api/value.hpp"
#include "skiff/client/http_client.hpp"

namespace skiff::app {

inline constexpr const char* kNoCluster =
    "no cluster is configured (create one with skiff up, or select one with --data-dir or "
    "--kubeconfig)";

// Returns `given`, or else the kubeconfig of the server in `data_dir`. If the default data
// directory has no server, returns kubectl's kubeconfig, which includes `skiff up` clusters.
std::string kubeconfig_for(const std::string& data_dir, const std::string& given);

// The server of kubeconfig_for(). unavailable when there is no such file.
Task<Result<std::shared_ptr<client::HttpClient>>> connect_remote(Env env, std::string data_dir,
                                                                 std::string kubeconfig);
// GETs `path` and parses the response.
Task<Result<api::Value>> call_remote(client::HttpClient* client, std::string path);

// Runs `command` on a new event loop and returns the exit code. Prints any error on one line.
int run_command(const std::string& name, const std::function<Task<Result<void>>(Env)>& command);

}  // namespace skiff::app
