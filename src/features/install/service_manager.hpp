// Installs and starts skiff as a systemd or OpenRC service. Blocks and requires root.
#pragma once

#include <memory>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/program/daemon/node_options.hpp"

namespace skiff::install {

// The service's environment variables, if the file exists.
inline constexpr const char* kEnvironmentFile = "/etc/skiff.env";
inline constexpr const char* kServiceUnit = "/etc/systemd/system/skiff.service";

struct ServiceSpec {
  std::string command;    // a program and its arguments, which need no quoting
  std::string hook;       // hook_of() the program, or ""
  std::string data_dir;   // the service waits for this directory's file system
  bool hardened = false;  // also installs the control plane's service (hardened.hpp)
};

class ServiceManager {
 public:
  virtual ~ServiceManager() = default;
  // Detects the host's service manager. Fails with unavailable if none is supported.
  static Result<std::unique_ptr<ServiceManager>> find();
  // The one whose programs are installed, which need not run. Use it only to write the service.
  static Result<std::unique_ptr<ServiceManager>> find_installed();

  virtual std::string_view name() const = 0;
  // Writes the service, to be started at boot.
  virtual Result<void> install(const ServiceSpec& spec) = 0;
  virtual bool is_installed() const = 0;
  // Whether the installed service runs `skiff agent`.
  virtual bool runs_agent() const = 0;
  virtual bool supports_hardening() const { return false; }
  // Whether the control plane has a service of its own. stop() and remove() then include it.
  virtual bool is_hardened() const { return false; }
  // Starts or restarts that service. Does nothing if there is none.
  virtual Result<void> restart_control_plane() { return {}; }
  // Starts or restarts the service with the installed binary and configuration.
  virtual Result<void> restart() = 0;
  // Succeeds if the service is not running.
  virtual Result<void> stop() = 0;
  virtual bool active() const = 0;
  // Stops the service and removes what install() wrote. Succeeds if it is not installed.
  virtual Result<void> remove() = 0;
  // Removes a log that only this service writes.
  virtual void remove_log() {}
  // A shell command that starts the services that do not run.
  virtual std::string start_command() const = 0;
  // A shell command that prints the end of the log.
  virtual std::string log_command() const = 0;
};

// Service managers do not flush the links that start a service at boot.
Result<void> flush_file_system(const char* path);

// Starts the installed services, and finds the cause if they do not become ready.

bool has_joined(const std::string& data_dir);
// Whether a server or an agent has started with this directory.
bool has_held_node(const std::string& data_dir);

// Fails if a server's key files are damaged. Neither version would start then, and stopping the
// server would lose the keys in its memory.
Task<Result<void>> check_can_restart(Env env, const ServiceManager* service,
                                     daemon::NodeOptions options);

// GETs /readyz or /livez. The error names the checks that fail.
Task<Result<void>> probe_api(Env env, std::string kubeconfig, const char* path);

// How often the service manager may start a process that reports an error.
enum class Attempts : std::uint8_t { one, until_timeout };

// These two return once the service is ready, and fail with timeout if it may still become so. They
// print the end of the log unless the service has recorded the cause. `service` outlives the task.
Task<Result<void>> restart_control_plane(Env env, ServiceManager* service);
Task<Result<void>> restart_node(Env env, ServiceManager* service, daemon::NodeOptions options,
                                Attempts attempts);

// Waits until the node is ready and its kubelet listens. Prints why it stays unready, which is no
// failure: it may be waiting for a CNI plugin.
Task<void> wait_for_node(Env env, const ServiceManager* service, daemon::NodeOptions options);

}  // namespace skiff::install
