// On-disk state of sandboxes and containers. The functions that use the disk block, and
// touch no event loop state.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/linux/cgroup.hpp"
#include "skiff/lib/linux/node_cgroup.hpp"
#include "skiff/node/runtime/executor.hpp"
#include "skiff/node/runtime/runtime.hpp"
#include "skiff/node/runtime/state_space.hpp"
#include "spec/oci_config.hpp"

namespace skiff::runtime {

struct Layout {
  std::string state_dir;
  std::string data_dir;
  std::string netns_dir;  // other instances and programs may use it too

  std::string sandboxes() const { return state_dir + "/sandboxes"; }
  std::string sandbox(const std::string& id) const { return sandboxes() + "/" + id; }
  std::string containers(const std::string& sandbox_id) const {
    return sandbox(sandbox_id) + "/containers";
  }
  std::string container(const std::string& sandbox_id, const std::string& id) const {
    return containers(sandbox_id) + "/" + id;
  }
  // What the containers' config.json link to. An environment holds Secrets, so they are beside the
  // Secret volumes, in the part of the state directory that the node keeps in memory.
  std::string configs() const { return state_dir + "/volumes/containers"; }
  std::string config(const std::string& container_id) const {
    return configs() + "/" + container_id;
  }
  std::string userns_path(const std::string& id) const { return sandbox(id) + "/users"; }
  // "cni-UUID", as containerd names them. The UUID starts with a hash that identifies the instance.
  std::string netns(const std::string& id) const;
  std::string netns_prefix() const;  // of this instance's paths
  std::string writable_layers() const { return data_dir + "/containers"; }
  std::string layer(const std::string& container_id) const {
    return writable_layers() + "/" + container_id;
  }
  // Holds the bytes that a copy of the image took, which the container has not written.
  std::string copy_size(const std::string& container_id) const {
    return layer(container_id) + "/copy-size";
  }
  // The shared files of pods are on disk, because containers can write to them.
  std::string all_shared_files() const { return data_dir + "/sandboxes"; }
  std::string shared_files(const std::string& id) const { return all_shared_files() + "/" + id; }
};

// The files that the containers of a pod have in common, in /etc.
inline constexpr const char* shared_file_names[] = {"/hostname", "/hosts", "/resolv.conf"};
// The host's name if the pod has none of its own.
std::string pod_hostname(const SandboxConfig& config);

// cgroup names, relative to the Cgroups' parent.
inline constexpr const char* shims_cgroup = sys::kShimsCgroup;
// "kubepods/burstable/podUID", as upstream's cgroupfs driver names them.
inline constexpr const char* qos_classes[] = {"guaranteed", "burstable", "besteffort"};
std::string qos_cgroup(const std::string& qos_class);
std::string pod_cgroup(const SandboxConfig& config);
std::string container_cgroup(const SandboxConfig& config, const std::string& container_id);

// Guaranteed pods are siblings of the other classes' cgroups. As upstream, the burstable class gets
// the sum of its pods' CPU requests, and the best-effort class the minimum. `all_pods` goes to the
// node's cgroup, since that competes with the host's processes; 0 leaves it unchanged.
Result<void> set_qos_shares(sys::Cgroups& cgroups, std::uint64_t burstable, std::uint64_t all_pods);
// Sets the limits of the cgroup that contains all pods.
Result<void> limit_kubepods(sys::Cgroups& cgroups, const Resources& resources);
// Sets the limits of the pod's cgroup. `exited` are the IDs of its containers that have exited.
Result<void> resize_pod_cgroup(sys::Cgroups& cgroups, const SandboxConfig& config,
                               const std::vector<std::string>& exited, const Resources& resources);

// Writes atomically but without fsync, since this state does not survive a reboot.
Result<void> write_text(const std::string& path, std::string_view text);
Result<void> make_directories(const std::string& path, unsigned mode = 0755);
Result<void> remove_all(const std::string& path);

sys::CgroupLimits cgroup_limits(const Resources& r);
sys::CgroupLimits container_limits(const Resources& r);

// The inputs for creating a sandbox: its files, cgroups, shm, and the shim, which creates the
// namespaces.
struct SandboxContext {
  Layout layout;
  SandboxConfig config;
  std::string id;
  WallTime created_at;
  std::vector<std::string> shim_command;
  sys::Cgroups* cgroups = nullptr;
};
Result<void> start_sandbox(const SandboxContext& context);
// Releases the sandbox's resources after its shim has exited: kills what is left in
// the containers' cgroups, unpins the namespace, unmounts shm, and removes the writable layers and
// the shared files. Idempotent.
Result<void> release_sandbox(const Layout& layout, const SandboxConfig& config,
                             const std::string& id, const std::vector<std::string>& containers,
                             sys::Cgroups& cgroups);

// Creates the directory as a shared mount point, as `ip netns add` does. If that command did it
// later, it would duplicate the existing pins, which could then not be removed.
Result<void> share_netns_directory(const std::string& path);

// What a container gets from the host's file systems, any of which may not respond.
struct HostPaths {
  std::vector<Mount> mounts;  // as from resolve_mounts()
  std::vector<std::string> canonical_sources;
  std::vector<HostDevice> devices;
};
Result<HostPaths> resolve_host_paths(const std::vector<Mount>& mounts,
                                     const std::vector<Device>& devices, bool privileged);

// The inputs for creating a container's bundle, writable layer and cgroup.
struct ContainerContext {
  Layout layout;
  SandboxConfig sandbox;
  std::string sandbox_id;
  int shim_pid = 0;
  int pause_pid = 0;
  int target_pid = 0;  // of config.target_container_id
  ContainerConfig config;
  std::string id;
  WallTime created_at;
  bool overlay = true;
  std::string seccomp_root;
  sys::Cgroups* cgroups = nullptr;
  StateUsage state_usage;
};
// Removes the environment and the command line, whose size has no relation to that of the pod. Once
// a container is prepared, only its config.json is asked for them.
void drop_process(ContainerConfig& config);
struct PreparedContainer {
  bool overlay = true;  // false if its root is a copy of the image
  std::uint64_t state_bytes = 0;
  LaunchPlan plan;
  std::int64_t user = 0, group = 0;
  std::vector<std::int64_t> groups;
};
Result<PreparedContainer> prepare_container(ContainerContext context, const HostPaths& paths);
// Rebuilds the plan from the bundle, after a restart between create and start.
Result<LaunchPlan> load_plan(const ContainerContext& context);
Result<LaunchPlan> exec_plan(const ContainerContext& context,
                             const std::vector<std::string>& command, bool tty);
// Idempotent.
Result<void> remove_container_files(const Layout& layout, const SandboxConfig& sandbox,
                                    const std::string& sandbox_id, const std::string& id,
                                    sys::Cgroups& cgroups);

// Resolves the host paths of mounts: resolves sub paths inside their volumes, and creates missing
// directories. `canonical` receives the sources that hold no symbolic link.
Result<std::vector<Mount>> resolve_mounts(const std::vector<Mount>& mounts,
                                          std::vector<std::string>& canonical);

// Copies the merged view of the layers into `target`, which must be empty or absent.
Result<void> copy_layers(const std::vector<std::string>& lower_dirs, const std::string& target);

// The exit record a shim leaves.
struct ExitRecord {
  int pid = 0;
  std::int64_t started_at = 0;
  std::int64_t finished_at = 0;
  int exit_code = 0;
  int signal = 0;
  bool oom = false;
  std::string message;
};
ExitRecord parse_exit_record(std::string_view text);

}  // namespace skiff::runtime
