// Translates a CRI container configuration to an OCI runtime configuration (runtime-spec 1.0,
// config.md and config-linux.md).
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "skiff/lib/linux/selinux.hpp"
#include "spec/oci_spec.hpp"

namespace skiff::runtime {

// The machine and pod properties that the configuration depends on.
struct OciInputs {
  const SandboxConfig* sandbox = nullptr;
  const ContainerConfig* container = nullptr;
  std::string container_id;
  std::string sandbox_dir;       // holds shm
  std::string shared_files_dir;  // holds resolv.conf, hostname and hosts
  std::string netns_path;        // "" with the host's network
  std::string userns_path;       // the pod's user namespace; "" with the host's users
  int shim_pid = 0;              // holds ipc and uts
  int pause_pid = 0;             // of a shared PID namespace; else 0
  int target_pid = 0;            // of the container whose processes this one sees; else 0
  std::string hostname;          // for $HOSTNAME
  std::string cgroups_path;
  bool cgroups_v1 = false;
  UserIds user;
  std::vector<Mount> mounts;        // host paths resolved, sub paths included
  std::vector<HostDevice> devices;  // the container's, and all of the host's when privileged
  std::optional<sys::SeccompProfile> seccomp;  // absent: unconfined
  std::string apparmor;                        // a profile that the kernel has; "": none
  sys::SelinuxLabels selinux;
  std::vector<Mount> anonymous_volumes;  // for the image's VOLUME paths
  // May change, reorder or refuse `mounts` together with the pod's shared ones. May be empty.
  std::function<Result<void>(std::vector<Mount>&)> finalize_mounts;
};

// Kernel paths to hide or protect from containers, as in other container runtimes.
const std::vector<std::string>& default_masked_paths();
const std::vector<std::string>& default_readonly_paths();

Result<oci::Spec> make_oci_config(const OciInputs& in);
// The process object for a further process in the same container.
oci::Process make_exec_process(const oci::Spec& config, const std::vector<std::string>& command,
                               bool tty);

// Whether `path` is `directory` or below it. Both are normalized and have no trailing slash.
bool is_within(const std::string& path, const std::string& directory);

// Effective command line: CRI's rules for command, args, entrypoint and cmd. invalid when empty.
Result<std::vector<std::string>> effective_command(const ContainerConfig& c);

// Whether it belongs to an interface such as eth0. That does not exist yet when the sandbox starts,
// so the containers set these.
bool is_interface_sysctl(std::string_view name);

}  // namespace skiff::runtime
