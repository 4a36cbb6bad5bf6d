// The executor turns an OCI bundle into a process.
//
// It starts nothing itself: it compiles a bundle into a LaunchPlan, a list of steps
// that the pod's shim carries out in the container's first process. So the shim stays small, and
// everything expensive (JSON, libseccomp) happens in skiff.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/cgroup.hpp"

namespace skiff::runtime::oci {
struct Spec;
struct Process;
}  // namespace skiff::runtime::oci

namespace skiff::runtime {

// What the shim needs to fork a process and what that process does before it executes its program.
struct LaunchPlan {
  std::uint64_t clone_flags = 0;  // CLONE_NEW*
  std::string cgroup_directory;   // the v2 cgroup in which the process starts
  std::string pid_namespace;      // joined before the fork; "" for none
  std::string steps;              // encoded (src/node/runtime/steps.hpp)
  bool tty = false;
};

// A container's root: a plain directory (`path`), or an overlay of layers below a writable one.
struct RootSource {
  std::string path;                     // mount point, or the directory itself without layers
  std::vector<std::string> lower_dirs;  // lowest first; empty: `path` is used as it is
  std::string upper_dir;
  std::string work_dir;
  std::string label;  // SELinux label for all files; "": none
};

// Launch parameters that are not part of the bundle.
struct LaunchContext {
  std::string container_id;
  std::string bundle;  // directory with config.json
  RootSource root;
  sys::CgroupEntry cgroup;
  std::vector<std::pair<std::string, std::string>> cgroup_directories;  // for /sys/fs/cgroup
  // Each cgroup hierarchy's name inside containers, and its mount point.
  std::vector<std::pair<std::string, std::string>> cgroup_mounts;
  // Bind mount sources that must still be free of symlinks.
  std::vector<std::string> canonical_sources;
  // Bind-mount the node's devices, since this user namespace forbids mknod.
  bool bind_mount_devices = false;
  bool single_uid = false;  // only UID and GID 0 are mapped
};

// `config` is the bundle's config.json (OCI runtime-spec 1.0). Blocking: file look-ups only.
// Fails with invalid, naming the field, if the spec is not supported.
Result<LaunchPlan> plan_launch(const oci::Spec& config, const LaunchContext& context);
// Plans an additional process in a running container of that `config`.
Result<LaunchPlan> plan_exec(const oci::Spec& config, const oci::Process& process,
                             const LaunchContext& context);

}  // namespace skiff::runtime
