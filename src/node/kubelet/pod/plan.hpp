// Computes a pod's next actions from its spec and runtime state. Pure functions. Where one takes
// a pod and a container, that is a view into the pod.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/pod.hpp"
#include "prober/prober.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

// The exit code of a process that SIGKILL ended.
inline constexpr int kKilledExitCode = 137;

// The state of a pod's sandbox and containers at the start of a sync.
struct Observed {
  bool sandbox_ready = false;
  bool sandbox_existed = false;
  std::map<std::string, runtime::ContainerStatus> containers;  // newest instance by name
  std::map<std::string, Health> health;                        // of running containers
  std::set<std::string> from_old_sandbox;  // containers that completed in an earlier sandbox
  std::set<std::string> must_restart;      // being stopped, or stopped, in order to run again

  const runtime::ContainerStatus* container(const std::string& name) const;  // null if absent
  Health health_of(const std::string& name) const;  // neither started nor ready if absent
};

// A running container to stop, in a pod that keeps running.
struct Kill {
  enum class Reason : std::uint8_t {
    image_changed,
    resized,
    startup_probe,
    liveness_probe,
    unfinished,  // an earlier attempt, perhaps by an earlier kubelet, did not stop it
  };
  std::string name;
  std::string id;
  Reason reason = Reason::image_changed;

  // Whether the container's spec changed, so that it restarts regardless of the restart policy.
  bool replaces() const { return reason == Reason::image_changed || reason == Reason::resized; }
};

// The changes that bring a pod closer to its spec.
struct Actions {
  bool create_sandbox = false;
  bool finished = false;     // nothing will ever run again: stop what is left, free the network
  bool restart_all = false;  // stop everything, then begin with the init containers again
  std::vector<Kill> kill;
  std::vector<std::string> start;  // containers to start now, in order
};

Actions plan(corev1::Pod pod, const Observed& observed);

// The action after a container exits: its restart rules decide, then its own restartPolicy, then
// the pod's (KEP-5307).
enum class AfterExit : std::uint8_t { no_restart, restart, restart_all };
AfterExit after_exit(corev1::Pod pod, corev1::Container container, int exit_code);
// Whether a container that `observed` shows as exited is to run again.
bool should_restart(corev1::Pod pod, corev1::Container container, const Observed& observed);
// Whether a container that is killed for a failed probe runs again, whatever its exit code.
bool restarts_after_failed_probe(corev1::Pod pod, corev1::Container container);
// Whether a container runs again when its sandbox is replaced: init containers always, ephemeral
// containers never, the others according to their restart policy.
bool runs_in_new_sandbox(corev1::Pod pod, corev1::Container container,
                         const runtime::ContainerStatus& status);
// A container has ended in a way that makes the whole pod start over (KEP-5532).
bool should_restart_all(corev1::Pod pod, const Observed& observed);
// An init container failed and is not restarted, which fails the pod.
bool init_failed(corev1::Pod pod, const Observed& observed);
// Whether an init container has succeeded, or a sidecar has started.
bool init_complete(corev1::Container container, const Observed& observed);
// Whether that holds for all of them, or has held in this sandbox.
bool initialized(corev1::Pod pod, const Observed& observed);
// A sidecar gets a new image or new resources only after its startup probe has succeeded.
bool is_starting_sidecar(corev1::Pod pod, corev1::Container container, const Observed& observed);

}  // namespace skiff::kubelet
