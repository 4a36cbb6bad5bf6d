// Connection setup shared by the commands that talk to a running server.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "cmd/cluster_selector.hpp"
#include "skiff/api/value.hpp"
#include "skiff/client/http_client.hpp"

namespace skiff::app {

// Reads the credentials of the selected cluster. Fails with unavailable if there are none, or if it
// is a local cluster that is stopped or paused.
Task<Result<client::ClusterAccess>> load_access(Env env, ClusterSelector selector);
Task<Result<std::shared_ptr<client::HttpClient>>> connect_remote(Env env, ClusterSelector selector);
// Connects as the administrator of the server in `data_dir`; unavailable if it has never run.
Task<Result<std::shared_ptr<client::HttpClient>>> connect_server(Env env, std::string data_dir);
// GETs `path` and parses the response.
Task<Result<api::Value>> call_remote(client::HttpClient* client, std::string path);

// Runs `command` on a new event loop and returns the exit code. Prints any error on one line.
int run_command(const std::string& name, const std::function<Task<Result<void>>(Env)>& command);

}  // namespace skiff::app
