// The messages of the CRI that skiff uses (k8s.io/cri-api v0.34, api.proto). Those that resemble a
// type of the Runtime extend it, and send or receive only the members that they list. Times are
// Unix nanoseconds.
#pragma once

#include "skiff/lib/grpc/message.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime {

inline void proto_fields(grpc::Fields& f, DnsConfig& dns) {
  f(1, dns.servers)(2, dns.searches)(3, dns.options);
}

inline void proto_fields(grpc::Fields& f, Mount& m) {
  static_assert(static_cast<int>(Propagation::bidirectional) == 2, "as in the CRI");
  f(1, m.container_path)(2, m.host_path)(3, m.read_only)(4, m.relabel);
  f(5, m.propagation)(8, m.recursive_read_only);
}

inline void proto_fields(grpc::Fields& f, Device& d) {
  f(1, d.container_path)(2, d.host_path)(3, d.permissions);
}

inline void proto_fields(grpc::Fields& f, Handler& handler) {
  f(1, handler.name).message(2)(1, handler.recursive_read_only_mounts);
}

inline void proto_fields(grpc::Fields& f, ExecResult& r) { f(1, r.out)(2, r.err)(3, r.exit_code); }

inline void proto_fields(grpc::Fields& f, RegistryAuth& auth) {
  f(1, auth.username)(2, auth.password)(5, auth.identity_token);
}

}  // namespace skiff::runtime

namespace skiff::runtime::remote::v1 {

using grpc::Fields;

struct NamespaceOption {
  enum Mode : std::uint8_t { of_pod, of_container, of_node, of_target };
  Mode network = of_pod, pid = of_pod, ipc = of_pod;
  std::string target_id;
  void proto_fields(Fields& f) { f(1, network)(2, pid)(3, ipc)(4, target_id); }
};

struct SecurityProfile {
  static_assert(static_cast<int>(SeccompType::localhost) == 2, "as in the CRI");
  SeccompType type = SeccompType::runtime_default;
  std::string localhost_ref;
  void proto_fields(Fields& f) { f(1, type)(2, localhost_ref); }
};

struct SelinuxOption {
  std::string user, role, type, level;
  void proto_fields(Fields& f) { f(1, user)(2, role)(3, type)(4, level); }
};

// What the security contexts of sandboxes and containers share, with different numbers.
struct LinuxSecurity : SecurityContext {
  NamespaceOption namespaces;
  std::optional<SelinuxOption> selinux_options;
  std::optional<grpc::Int64Value> uid, gid;
  SecurityProfile seccomp_profile;
};

struct SandboxSecurity : LinuxSecurity {
  void proto_fields(Fields& f) {
    f(1, namespaces)(2, selinux_options)(3, uid)(5, supplemental_groups)(6, privileged);
    f(8, gid)(9, seccomp_profile)(11, strict_supplemental_groups);
  }
};

struct ContainerSecurity : LinuxSecurity {
  std::string username;
  std::vector<std::string> masked, readonly;
  std::optional<SecurityProfile> apparmor_profile;
  void proto_fields(Fields& f) {
    f.message(1)(1, add_capabilities)(2, drop_capabilities);
    f(2, privileged)(3, namespaces)(4, selinux_options)(5, uid)(6, username)(7, read_only_root);
    f(8, supplemental_groups)(9, apparmor)(11, no_new_privileges)(12, gid)(13, masked);
    f(14, readonly)(15, seccomp_profile)(16, apparmor_profile)(17, strict_supplemental_groups);
  }
};

struct LinuxResources : Resources {
  StringMap unified;
  std::int64_t memory_and_swap_limit_bytes = 0;
  std::vector<std::pair<std::string, std::int64_t>> hugepage_limits;
  void proto_fields(Fields& f) {
    f(1, cpu_period_us)(2, cpu_quota_us)(3, cpu_shares)(4, memory_limit_bytes)(5, oom_score_adj);
    f(8, hugepage_limits)(9, unified)(10, memory_and_swap_limit_bytes);
  }
};

struct PodSandboxConfig : SandboxConfig {
  std::string cgroup_parent;
  SandboxSecurity linux_security;
  LinuxResources linux_resources;
  void proto_fields(Fields& f) {
    f.message(1)(1, name)(2, uid)(3, name_space)(4, attempt);
    f(2, hostname)(3, log_directory)(4, dns)(6, labels)(7, annotations);
    f.message(8)(1, cgroup_parent)(2, linux_security)(3, sysctls)(5, linux_resources);
  }
};

struct ContainerConfig : runtime::ContainerConfig {
  LinuxResources linux_resources;
  ContainerSecurity linux_security;
  std::vector<grpc::StringValue> cdi;
  void proto_fields(Fields& f) {
    f.message(1)(1, name)(2, attempt);
    f.message(2)(1, image_id)(18, image);
    f(3, command)(4, args)(5, working_dir)(6, env)(7, mounts)(8, devices)(9, labels);
    f(10, annotations)(11, log_path)(12, stdin_open)(13, stdin_once)(14, tty)(17, cdi);
    f.message(15)(1, linux_resources)(2, linux_security);
  }
};

struct RunPodSandboxRequest {
  PodSandboxConfig config;
  void proto_fields(Fields& f) { f(1, config)(2, config.runtime_handler); }
};

struct CreateContainerRequest {
  std::string sandbox_id;
  ContainerConfig config;
  PodSandboxConfig sandbox_config;
  void proto_fields(Fields& f) { f(1, sandbox_id)(2, config)(3, sandbox_config); }
};

struct StopContainerRequest {
  std::string id;
  std::uint64_t timeout_seconds = 0;
  void proto_fields(Fields& f) { f(1, id)(2, timeout_seconds); }
};

struct UpdateResourcesRequest {
  std::string id;
  LinuxResources resources;
  void proto_fields(Fields& f) { f(1, id)(2, resources); }
};

struct ExecSyncRequest {
  std::string id;
  std::vector<std::string> command;
  std::uint64_t timeout_seconds = 0;
  void proto_fields(Fields& f) { f(1, id)(2, command)(3, timeout_seconds); }
};

struct ExecRequest : runtime::ExecRequest {
  std::string id;
  bool out = true, err = !tty;
  void proto_fields(Fields& f) { f(1, id)(2, command)(3, tty)(4, stdin_open)(5, out)(6, err); }
};

struct AttachRequest : ExecRequest {
  void proto_fields(Fields& f) { f(1, id)(2, stdin_open)(3, tty)(4, out)(5, err); }
};

// Of a sandbox or a container.
struct VerboseStatusRequest {
  std::string id;
  bool verbose = true;
  void proto_fields(Fields& f) { f(1, id)(2, verbose); }
};

// Of those, or of the runtime.
struct VerboseStatusResponse {
  StringMap info;
  void proto_fields(Fields& f) { f(2, info); }
};

struct ListPodSandboxRequest {
  StringMap label_selector;
  void proto_fields(Fields& f) { f.message(1)(3, label_selector); }
};

struct PodSandbox {
  std::string id;
  bool not_ready = false;
  void proto_fields(Fields& f) { f(1, id)(3, not_ready); }
};

struct PodSandboxStatus : PodSandbox {
  std::int64_t created_at = 0;
  std::string ip;
  std::vector<grpc::StringValue> additional_ips;
  StringMap labels, annotations;
  void proto_fields(Fields& f) {
    PodSandbox::proto_fields(f);
    f(4, created_at)(7, labels)(8, annotations);
    f.message(5)(1, ip)(2, additional_ips);
  }
};

struct ListContainersRequest {
  StringMap label_selector;
  void proto_fields(Fields& f) { f.message(1)(4, label_selector); }
};

enum class State : std::uint8_t { created, running, exited, unknown };

struct Container {
  std::string id;
  State state = State::created;
  void proto_fields(Fields& f) { f(1, id)(6, state); }
};

struct ContainerUser {
  std::int64_t uid = 0, gid = 0;
  std::vector<std::int64_t> groups;
  void proto_fields(Fields& f) { f.message(1)(1, uid)(2, gid)(3, groups); }
};

struct ContainerStatus : runtime::ContainerStatus {
  State cri_state = State::created;
  std::int64_t created = 0, started = 0, finished = 0;
  StringMap annotations;
  std::optional<ContainerUser> ids;
  void proto_fields(Fields& f) {
    f(1, id)(3, cri_state)(4, created)(5, started)(6, finished)(7, exit_code)(10, reason);
    f(11, message)(13, annotations)(15, log_path)(18, ids);
  }
};

struct ListContainerStatsRequest {
  std::string sandbox_id;
  void proto_fields(Fields& f) { f.message(1)(2, sandbox_id); }
};

struct CpuUsage {
  std::int64_t timestamp = 0;
  std::uint64_t nanoseconds = 0;
  void proto_fields(Fields& f) { f(1, timestamp).message(2)(1, nanoseconds); }
};

struct ContainerStats : sys::CgroupStats {
  std::string id;
  std::optional<CpuUsage> cpu;
  sys::TreeUsage writable_layer;
  void proto_fields(Fields& f) {
    f.message(1)(1, id);
    f(2, cpu);
    f.message(5).message(3)(1, memory_swap);
    Fields layer = f.message(4);
    layer.message(3)(1, writable_layer.bytes);
    layer.message(4)(1, writable_layer.files);
    Fields memory = f.message(3);
    memory.message(2)(1, memory_working_set);
    memory.message(4)(1, memory_usage);
    memory.message(5)(1, memory_rss);
    memory.message(6)(1, page_faults);
    memory.message(7)(1, major_page_faults);
  }
};

struct VersionResponse : RuntimeInfo {
  void proto_fields(Fields& f) { f(2, name)(3, version); }
};

struct RuntimeCondition {
  std::string type, message;
  bool status = false;
  void proto_fields(Fields& f) { f(1, type)(2, status)(4, message); }
};

struct StatusResponse {
  std::vector<RuntimeCondition> conditions;
  std::vector<Handler> handlers;
  bool supplemental_groups_policy = false;
  void proto_fields(Fields& f) {
    f.message(1)(1, conditions);
    f(3, handlers).message(4)(1, supplemental_groups_policy);
  }
};

struct RuntimeConfigResponse {
  enum Driver : std::uint8_t { systemd, cgroupfs };
  std::optional<grpc::Wrapper<Driver>> cgroup_driver;
  void proto_fields(Fields& f) { f(1, cgroup_driver); }
};

// Pulls, inspects or removes an image.
struct ImageRequest {
  std::string image;
  std::optional<RegistryAuth> auth;  // only for a pull
  void proto_fields(Fields& f) {
    f.message(1)(1, image);
    f(2, auth);
  }
};

struct Image : runtime::Image {
  std::optional<grpc::Int64Value> uid;
  void proto_fields(Fields& f) {
    f(1, id)(2, tags)(3, digests)(4, size)(5, uid)(6, config.user)(8, pinned);
  }
};

struct ImageFsInfoResponse {
  std::string mount_point;
  void proto_fields(Fields& f) { f.message(1).message(2)(1, mount_point); }
};

}  // namespace skiff::runtime::remote::v1
