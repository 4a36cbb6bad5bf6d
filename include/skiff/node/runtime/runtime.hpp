// The container runtime interface used by the kubelet, modeled on the CRI (k8s.io/cri-api,
// runtime.v1). For images, see images.hpp. remote.hpp implements it over the CRI; the following
// describes the built-in runtime.
//
// A sandbox is a pod's network, IPC and UTS namespaces. They are held by a shim process (shim.hpp),
// which is also the parent of the pod's containers, so these outlive skiff. A container is an OCI
// bundle (runtime-spec 1.0 config.json) that executor.hpp turns into a process.
//
// STATE_DIR/                      volatile: invalid after a reboot
//   sandboxes/ID/                 sandbox.json, shim.plan, shim.sock, shm/
//   sandboxes/ID/containers/CID/  container.json, config.json (the bundle), rootfs/, start, exit
// NETNS_DIR/cni-UUID              the pod's network namespace, pinned by a bind mount
// DATA_DIR/sandboxes/ID/          resolv.conf, hostname, hosts
// DATA_DIR/containers/CID/        the container's writable layer: upper/ and work/
//
// Use only on the node's strand; file and cgroup work runs in env.blocking. Calls for different
// sandboxes run concurrently, and calls for one container are serialized. Partial state left by a
// cancelled call is repaired by recover() or by repeating the call.
//
// Errors: not_found (no such id), already_exists, conflict (wrong state for the call), timeout,
// forbidden (the message names the missing privilege), unavailable (the shim is gone).
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/cgroup.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/node/runtime/state_space.hpp"

namespace skiff::runtime {

using StringMap = std::map<std::string, std::string>;

// Zero (or empty) means: not limited, not set.
struct Resources {
  std::uint64_t cpu_shares = 0;   // cgroup v1 scale, 2..262144; v2's weight is derived
  std::int64_t cpu_quota_us = 0;  // per cpu_period_us; -1: unlimited
  std::uint64_t cpu_period_us = 100'000;
  std::int64_t memory_limit_bytes = 0;  // -1: unlimited
  std::int64_t pids_limit = 0;          // -1: unlimited
  std::int64_t oom_score_adj = 0;
  StringMap huge_pages;  // as in the pod, "2Mi" -> "100Mi"; other sizes get zero
};

struct DnsConfig {
  std::vector<std::string> servers;
  std::vector<std::string> searches;
  std::vector<std::string> options;
};

enum class SeccompType : std::uint8_t { runtime_default, unconfined, localhost };
struct SeccompConfig {
  SeccompType type = SeccompType::runtime_default;
  std::string localhost_path;  // a profile in the containers/common JSON form
};

struct SecurityContext {
  bool privileged = false;
  bool no_new_privileges = false;  // !allowPrivilegeEscalation
  bool read_only_root = false;
  std::vector<std::string> add_capabilities;  // "NET_ADMIN", "CAP_NET_ADMIN", "ALL"
  std::vector<std::string> drop_capabilities;
  std::optional<std::int64_t> run_as_user;
  std::optional<std::int64_t> run_as_group;
  std::vector<std::int64_t> supplemental_groups;
  bool strict_supplemental_groups = false;  // KEP-3619: do not merge /etc/group's memberships
  SeccompConfig seccomp;
  std::string apparmor;  // see sys::apparmor_profile
  StringMap selinux;     // sys::SelinuxOptions
  // Absent: the default lists; empty: none (procMount: Unmasked).
  std::optional<std::vector<std::string>> masked_paths;
  std::optional<std::vector<std::string>> readonly_paths;
};

struct SandboxConfig {
  // The pod's metadata.
  std::string name;
  std::string name_space;
  std::string uid;
  std::uint32_t attempt = 0;
  StringMap labels;
  StringMap annotations;

  std::string hostname;                  // "": the host's (host network)
  std::string log_directory;             // containers' log_path is relative to it
  std::optional<DnsConfig> dns;          // absent: the host's /etc/resolv.conf
  std::string qos_class = "besteffort";  // guaranteed | burstable | besteffort: a cgroup's name
  Resources resources;                   // limits of the pod's cgroup
  bool host_network = false;
  bool host_pid = false;
  bool host_ipc = false;
  bool share_process_namespace = false;
  // Gives the pod a user namespace that maps IDs 0 to 65535 to host IDs starting at `host_id_base`,
  // which the Runtime allocates.
  bool user_namespace = false;
  std::int64_t host_id_base = 0;
  static constexpr std::int64_t id_mapping_size = 65536;
  StringMap sysctls;  // "net.ipv4.ip_local_port_range" -> "1024 65000"
  std::int64_t shm_size_bytes = 64 << 20;
  std::string runtime_handler;  // RuntimeClass handler; "" is the default
  bool privileged = false;      // one of its containers is
  // The user, groups and SELinux options of a CRI runtime's sandbox process. Not kept in a status.
  SecurityContext security;

  // Labels and annotations can take megabytes, and only a CRI runtime has a use for them.
  void drop_metadata() noexcept {
    labels.clear();
    annotations.clear();
  }
};

enum class Propagation : std::uint8_t { none, host_to_container, bidirectional };

struct Mount {
  std::string container_path;
  std::string host_path;
  std::string sub_path;  // below host_path, which it must not escape; created if missing
  bool read_only = false;
  bool recursive_read_only = false;
  bool no_exec = false;
  Propagation propagation = Propagation::none;
  bool relabel = false;  // gets the SELinux label of the container's files
};

// One of the host's device nodes, as devices.allow and the container's /dev see it.
struct Device {
  std::string host_path;
  std::string container_path;
  std::string permissions = "rwm";
};

// A program that a CDI device needs to have run at a stage of the container's life.
struct Hook {
  enum class Stage : std::uint8_t {
    prestart,
    create_runtime,
    create_container,
    start_container,
    poststart,
    poststop
  };
  Stage stage = Stage::prestart;
  std::string path;  // absolute; in the container for start_container, else on the host
  std::vector<std::string> args, env;  // including argv[0]; "NAME=value"
  int timeout_seconds = 120;           // the kubelet's limit for a request to its runtime
  bool operator==(const Hook&) const = default;
  void json_fields(api::JsonFields& f);  // as in a CDI specification
};

// A container's root file system: unpacked layers, lowest first (Image::layers).
struct RootFs {
  std::vector<std::string> lower_dirs;
};

// In a status, the environment, the command line and most of `image_config` may be missing.
struct ContainerConfig {
  std::string name;
  std::uint32_t attempt = 0;
  std::string image;                       // as in the pod spec
  std::string image_id;                    // Image::id
  std::string image_digest;                // one of Image::digests; "" if it has none
  std::vector<std::string> volume_images;  // ids of images that it mounts as volumes
  ImageConfig image_config;                // defaults for command, args, working_dir and user
  RootFs rootfs;
  StringMap labels;
  StringMap annotations;

  std::vector<std::string> command;  // replaces the entrypoint; then the image's cmd is not used
  std::vector<std::string> args;     // replaces the image's cmd
  std::string working_dir;
  std::vector<std::pair<std::string, std::string>> env;
  std::vector<Mount> mounts;
  std::vector<Device> devices;
  std::vector<Hook> hooks;
  std::vector<std::string> cdi_devices;  // those that `hooks` are from; a CRI runtime takes names
  // Relative to the sandbox's log_directory; "": the container's output is thrown away.
  std::string log_path;
  std::uint64_t log_max_bytes = 10 << 20;  // containerLogMaxSize
  std::uint32_t log_max_files = 5;         // containerLogMaxFiles
  bool stdin_open = false;
  bool stdin_once = false;
  bool tty = false;
  std::string stop_signal;  // "": the image's, else SIGTERM
  Resources resources;
  SecurityContext security;
  // The container in the same sandbox whose PID namespace to join; "" uses the pod's setting.
  std::string target_container_id;
};

enum class SandboxState : std::uint8_t { ready, not_ready };
enum class ContainerState : std::uint8_t { created, running, exited };

struct SandboxStatus {
  std::string id;  // 64 hex digits
  SandboxState state = SandboxState::not_ready;
  SandboxConfig config;
  WallTime created_at;
  std::string netns_path;        // "" with the host's network
  int shim_pid = 0;              // 0 when not ready
  std::vector<std::string> ips;  // if the runtime has attached it to a network, as CRI runtimes do
};

struct ContainerStatus {
  std::string id;                      // 64 hex digits
  std::string runtime_name = "skiff";  // as in RuntimeInfo
  std::string sandbox_id;
  ContainerState state = ContainerState::created;
  ContainerConfig config;
  WallTime created_at;
  std::optional<WallTime> started_at;
  std::optional<WallTime> finished_at;
  int pid = 0;         // in skiff's PID namespace, while running
  int exit_code = 0;   // 128 + signal when killed by one; 128 when it could not be started
  int signal = 0;      // the terminating signal
  std::string reason;  // Completed, Error, OOMKilled, StartError, ContainerStatusUnknown
  std::string message;
  std::string log_path;              // absolute
  std::int64_t user = 0, group = 0;  // UID and GID of the process
  std::vector<std::int64_t> groups;  // supplemental
  bool user_known = true;            // older CRI runtimes do not report the IDs
};

using sys::StatsDetail;

struct Usage : sys::CgroupStats {
  WallTime at;  // when it was measured
};

// Measuring a writable layer visits each of its files.
enum class LayerSizes : std::uint8_t { omitted, measured };

struct ContainerUsage {
  std::string container_id;
  std::string sandbox_id;
  std::string name;
  Usage usage;
  sys::TreeUsage writable_layer{};
};

// The files on disk that the containers of a sandbox can write, apart from volumes and logs.
struct SandboxDiskUsage {
  std::map<std::string, sys::TreeUsage> containers;  // writable layers of running ones, by name
  std::uint64_t shared_files = 0;  // bytes of /etc/hostname, /etc/hosts and /etc/resolv.conf
};

// A change notification, sent for every change. It is only a hint: the status calls are
// authoritative.
struct RuntimeEvent {
  enum class Type : std::uint8_t {
    container_created,
    container_started,
    container_exited,
    container_removed,
    sandbox_started,
    sandbox_stopped,  // also: its shim died
    sandbox_removed,
    resync,  // unread events were dropped, or info() has changed; the reader must relist
  };
  Type type = Type::resync;
  std::string sandbox_id;
  std::string container_id;  // "" for sandboxes
  std::string pod_uid;
};

struct ExecRequest {
  std::vector<std::string> command;
  bool tty = false;
  bool stdin_open = false;
};

struct ExecResult {
  int exit_code = 0;  // 128 + signal
  std::string out;
  std::string err;
};

struct TerminalSize {
  std::uint16_t width = 0;
  std::uint16_t height = 0;
};

// An exec or attach session, as three non-blocking stdio descriptors (-1 if not requested). With a
// tty, stdin and stdout both refer to the terminal, reads fail with EIO once its other end is
// closed, and there is no stderr.
class Stream {
 public:
  // Closes the descriptors that were not taken. Does not stop the process.
  virtual ~Stream() = default;
  // Transfers ownership of the descriptor. A second call returns -1.
  virtual int take_stdin() = 0;   // write end
  virtual int take_stdout() = 0;  // read end
  virtual int take_stderr() = 0;  // read end
  // Code::invalid without a tty.
  virtual Result<void> resize(TerminalSize size) = 0;
  // Returns the exit code (or 128 + signal). Fails with unavailable if the shim exited. Call once.
  virtual Task<Result<int>> wait() = 0;
  // Kills the exec process, if it is still running. Never kills the container.
  virtual void kill() = 0;
};

// Where `ip netns` and CNI tools look for network namespaces.
inline constexpr const char* kStandardNetnsDirectory = "/var/run/netns";

struct RuntimeOptions {
  std::string state_dir;  // /run/skiff
  std::string data_dir;   // DATA_DIR/runtime
  std::string netns_dir;  // instances may share it; "": STATE_DIR/netns
  // argv of the shim up to and excluding its own arguments, e.g. {"skiff", "shim"}. The program is
  // the running executable, or the shim program that it embeds.
  std::vector<std::string> shim_command = {"skiff", "shim"};
  // "/name" is relative to each hierarchy's root, and "name" to skiff's cgroup. "" selects "/skiff"
  // if a service manager owns the current cgroup and "skiff" otherwise, with a per-instance suffix
  // if `state_dir` is not /run/skiff.
  std::string cgroup_parent;
  std::string seccomp_profile_root;  // localhost profiles are relative to it
  std::size_t max_events = 4096;
  std::size_t exec_output_limit = 16 << 20;  // bytes of each stream exec_sync keeps
};

// A RuntimeClass handler and the optional features that it implements.
struct Handler {
  std::string name;  // "" is the default
  bool recursive_read_only_mounts = false;
  bool user_namespaces = false;
};

struct RuntimeInfo {
  std::string name = "skiff";
  std::string version;
  bool ready = false;
  std::string message;            // the reason, if not ready
  std::string network_message;    // why a CRI runtime cannot attach sandboxes; "" if it can
  std::vector<Handler> handlers;  // older CRI runtimes list none
  bool supplemental_groups_policy = true;
  // Where a CRI runtime keeps images and writable layers; "" if they are in the data directory.
  std::string image_directory;
};

class Runtime {
 public:
  virtual ~Runtime() = default;

  // Finds the sandboxes and containers of an earlier run, adopts running ones and removes partially
  // created ones. Call once, first.
  virtual Task<Result<void>> recover() = 0;
  // Repairs what a background task that threw has left undone: reconnects to shims, and reports the
  // containers that have exited meanwhile.
  virtual Task<void> resync() { co_return; }
  // Disconnects from every shim and joins the Runtime's tasks. Pods keep running.
  virtual Task<void> close() = 0;
  virtual RuntimeInfo info() const = 0;
  // Limits the memory and the processes of all pods together. CPU shares apply from the next pod
  // on.
  virtual Task<Result<void>> limit_all_pods(Resources) { co_return Result<void>(); }
  // A pod's cgroup below the root of its hierarchy, for CNI plugins; "" if the runtime runs those.
  virtual std::string cgroup_path(const SandboxConfig&) const { return ""; }

  // Makes namespaces, cgroup and shim. The network namespace holds only `lo` (up): giving it an
  // address is the caller's next step (SandboxStatus::netns_path). Returns the id.
  virtual Task<Result<std::string>> run_sandbox(SandboxConfig config) = 0;
  // Kills remaining containers and stops the shim, keeping the statuses. Succeeds if already
  // stopped or unknown.
  virtual Task<Result<void>> stop_sandbox(std::string id) = 0;
  // Stops the sandbox, then removes its containers and all its state. Succeeds if unknown.
  virtual Task<Result<void>> remove_sandbox(std::string id) = 0;
  virtual Result<SandboxStatus> sandbox_status(const std::string& id) const = 0;
  // Without labels and annotations.
  virtual std::vector<SandboxStatus> list_sandboxes() const = 0;
  // In-place pod resize: the pod's cgroup.
  virtual Task<Result<void>> update_sandbox_resources(std::string id, Resources resources) = 0;

  // Fails with timeout if the file system of a mount or a device does not respond.
  virtual Task<Result<std::string>> create_container(std::string sandbox_id,
                                                     ContainerConfig config) = 0;
  // Returns once the program has been executed. On failure (`exec: "foo": executable file not found
  // in $PATH`), the container becomes exited with StartError and code 128.
  virtual Task<Result<void>> start_container(std::string id) = 0;
  // Sends the stop signal, then SIGKILL after `grace`, and waits for the exit. A second call may
  // shorten the grace period. Succeeds if not running or unknown.
  virtual Task<Result<void>> stop_container(std::string id, Duration grace) = 0;
  // Removes the container, killing it if necessary. Succeeds if unknown.
  virtual Task<Result<void>> remove_container(std::string id) = 0;
  virtual Result<ContainerStatus> container_status(const std::string& id) const = 0;
  virtual std::vector<ContainerStatus> list_containers() const = 0;
  virtual Task<Result<void>> update_container_resources(std::string id, Resources resources) = 0;

  // Runs `command` to completion, for probes and hooks. Output beyond the limit is truncated. At
  // `timeout` (zero: none) the process is killed: Code::timeout.
  virtual Task<Result<ExecResult>> exec_sync(std::string id, std::vector<std::string> command,
                                             Duration timeout) = 0;
  virtual Task<Result<std::unique_ptr<Stream>>> exec(std::string id, ExecRequest request) = 0;
  // Attaches to the container's stdio; logging continues. wait() returns when the container exits.
  // Only a session `with_stdin` takes the input of a container with `stdin_once`.
  virtual Task<Result<std::unique_ptr<Stream>>> attach(std::string id, bool with_stdin) = 0;
  // A TCP connection to 127.0.0.1 (else ::1) in the pod's network: a connected, non-blocking
  // socket that the caller owns.
  virtual Task<Result<int>> dial(std::string sandbox_id, std::uint16_t port) = 0;

  // Running containers only; `sandbox_id` "" for all.
  virtual Task<Result<std::vector<ContainerUsage>>> container_stats(std::string sandbox_id,
                                                                    StatsDetail detail,
                                                                    LayerSizes layers) = 0;
  // Returns the usage of the pods' cgroups, in the order of `ids`.
  virtual Task<std::vector<Result<Usage>>> sandbox_stats(std::vector<std::string> ids,
                                                         StatsDetail detail) = 0;
  // Works without cgroups too.
  virtual Task<Result<SandboxDiskUsage>> disk_usage(std::string sandbox_id) = 0;

  // Waits for the next event. Returns nullopt once closed. Only one task may read.
  virtual Task<std::optional<RuntimeEvent>> next_event() = 0;

  // The built-in runtime enters its containers' configurations here, and the kubelet its volumes.
  StateAccount& state_account() noexcept { return state_account_; }

 private:
  StateAccount state_account_;
};

// Errors: forbidden when this process lacks the privilege to run containers, invalid for options
// that cannot work; the message says what to do.
Result<std::unique_ptr<Runtime>> make_runtime(Env env, RuntimeOptions options);

// Returns "skiff", with a per-instance suffix if the state directory is not /run/skiff.
std::string cgroup_name(std::string_view state_dir);

// The reasons of the errors that callers of Runtime tell apart.

// create_container(): a Mount's sub_path escapes its volume, or cannot be opened or created.
inline constexpr ErrorReason kInvalidSubPath{"InvalidSubPath"};
// The CRI runtime did not answer, so nothing is known about the outcome.
inline constexpr ErrorReason kRuntimeUnreachable{"RuntimeUnreachable"};
// stop_container(), exec_sync(): a CRI runtime failed, which says nothing about the container.
inline constexpr ErrorReason kRuntimeFailed{"RuntimeFailed"};
// ImageStore::pull(): the node does not trust the registry's certificate, or the other way round.
inline constexpr ErrorReason kRegistryCertificate{"RegistryCertificate"};

// The images of the built-in runtime's containers, which keep running while their node is stopped.
// The IDs of the images that the containers in this RuntimeOptions::state_dir run or mount. Blocks.
std::set<std::string> recorded_images(const std::string& state_dir);

// Finds where a container's mounts end up, given the symbolic links of its image.
// Returns the absolute target of each mount, in the same order. Follows the links of the image
// (`layers`, lowest first), except those that another of the mounts covers, and not the links in
// volumes. Code::invalid for a loop. Blocks; thread-safe.
Result<std::vector<std::string>> mount_targets(const std::vector<std::string>& layers,
                                               const std::vector<Mount>& mounts);

}  // namespace skiff::runtime
