// The part of a bundle's config.json that skiff writes and executes (OCI runtime-spec 1.0,
// config.md and config-linux.md).
#pragma once

#include "shim/hook.hpp"
#include "skiff/api/record.hpp"
#include "skiff/lib/linux/security.hpp"
#include "skiff/node/runtime/runtime.hpp"
#include "spec/users.hpp"

namespace skiff::runtime {

struct HostDevice {
  std::string path;  // in the container
  char type = 'c';
  std::int64_t major = 0, minor = 0;
  std::uint32_t mode = 0666;
  std::int64_t uid = 0, gid = 0;
  std::string access = "rwm";
};

// The file of a sysctl.
std::string sysctl_path(std::string name);

namespace oci {

using Strings = std::vector<std::string>;

struct Process {
  bool terminal = false;
  UserIds user;
  Strings args, env;
  // HOME in `env` is a default from the image. The shim looks it up again, since a volume or the
  // container may replace /etc/passwd.
  bool default_home = false;
  std::string cwd;
  Strings bounding, effective, permitted;  // capabilities
  bool no_new_privileges = false;
  std::int64_t oom_score_adj = 0;
  std::string apparmor_profile, selinux_label;
};

struct Mount {
  std::string destination, type, source;
  Strings options;
};

struct Namespace {
  std::string type;
  std::string path;  // "": a new one
};

struct IdMapping {
  std::int64_t container_id = 0, host_id = 0, size = 0;
};

struct Spec {
  Process process;
  std::string root_path = "rootfs";  // absolute, or relative to the bundle
  std::vector<Hook> hooks;
  bool read_only_root = false;
  std::vector<Mount> mounts;
  StringMap annotations;
  std::vector<Namespace> namespaces;
  StringMap sysctls;
  std::vector<IdMapping> uid_mappings, gid_mappings;
  std::string cgroups_path, mount_label;
  std::vector<sys::DeviceRule> device_rules;
  Resources resources;  // only written, for other tools
  std::vector<HostDevice> devices;
  std::optional<sys::SeccompProfile> seccomp;
  Strings masked_paths, readonly_paths;
};

void json_fields(api::JsonFields& f, Spec& spec);

// The hooks of one stage, in order, for the container `id`.
std::vector<shim::HookCall> hook_calls(const Spec& spec, Hook::Stage stage,
                                       const std::string& bundle, const std::string& id);

}  // namespace oci
}  // namespace skiff::runtime
