// Computes a pod's next actions from its spec and runtime state. Pure functions.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "pod/pod.hpp"
#include "skiff/runtime/runtime.hpp"

namespace skiff::kubelet {

// The probe results of one running container.
struct Health {
  bool started = false;     // no startup probe, or it succeeded
  bool ready = false;       // started, and no readiness probe or its last verdict was success
  std::string kill_reason;  // set if a liveness or startup probe failed
};

struct Observed {
  bool sandbox_ready = false;
  bool sandbox_existed = false;
  std::map<std::string, runtime::ContainerStatus> containers;  // newest instance by name
  std::map<std::string, Health> health;                        // of running containers
  std::set<std::string> from_old_sandbox;  // containers that completed in an earlier sandbox
};

struct Kill {
  std::string name;
  std::string id;
  std::string message;
  bool replace = false;  // its spec changed, so restart regardless of the restart policy
};

struct Actions {
  bool create_sandbox = false;
  bool finished = false;     // nothing will ever run again: stop what is left, free the network
  bool restart_all = false;  // stop everything, then begin with the init containers again
  std::vector<Kill> kill;
  std::vector<std::string> start;  // containers to start now, in order
};

Actions plan(const Value& pod, const Observed& observed);

// The action after a container exits: its restart rules decide, then its own restartPolicy, then
// the pod's (KEP-5307).
enum class AfterExit : std::uint8_t { stay, restart, restart_all };
AfterExit after_exit(const Value& pod, const Value& container, int exit_code);
// Whether a container that exited is to run again.
bool should_restart(const Value& pod, const Value& container,
                    const runtime::ContainerStatus& status);
// Whether a container runs again when its sandbox is replaced: init containers always, ephemeral
// containers never, the others according to their restart policy.
bool runs_in_new_sandbox(const Value& pod, const std::string& name,
                         const runtime::ContainerStatus& status);
// An init container failed and is not restarted, which fails the pod.
bool init_failed(const Value& pod, const Observed& observed);
// Returns true if all init containers have completed and all sidecars have started.
bool initialized(const Value& pod, const Observed& observed);

}  // namespace skiff::kubelet
