// Starts the installed services, and finds the cause if they do not become ready.
#pragma once

#include "service_manager.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/program/daemon/node_options.hpp"

namespace skiff::install {

bool has_joined(const std::string& data_dir);

// GETs /readyz or /livez. The error names the checks that fail.
Task<Result<void>> probe_api(Env env, std::string kubeconfig, const char* path);

// How often the service manager may start a process that reports an error.
enum class Attempts : std::uint8_t { one, until_timeout };

// These two return once the service is ready, and fail with timeout if it may still become so. They
// print the end of the log unless the service has recorded the cause. `service` outlives the task.
Task<Result<void>> restart_control_plane(Env env, ServiceManager* service);
Task<Result<void>> restart_node(Env env, ServiceManager* service, daemon::NodeOptions options,
                                Attempts attempts);

// Prints why a node stays unready, which is no failure: it may be waiting for a CNI plugin.
Task<void> wait_for_node(Env env, std::string data_dir);

}  // namespace skiff::install
