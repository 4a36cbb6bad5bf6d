// The built-in executor: from an OCI configuration to the steps its first process takes.
#include <linux/seccomp.h>
#include <sched.h>
#include <sys/mount.h>
#include <unistd.h>

#include <set>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/overlay.hpp"
#include "skiff/lib/linux/security.hpp"
#include "skiff/lib/linux/selinux.hpp"
#include "skiff/node/runtime/executor.hpp"
#include "skiff/node/runtime/program_name.hpp"
#include "spec/mount_options.hpp"
#include "spec/oci_spec.hpp"
#include "steps.hpp"

namespace skiff::runtime {
namespace {

// The steps that mount a container's root file system on its mount point on the host.

void add_root(StepWriter& steps, const RootSource& r) {
  if (r.lower_dirs.empty()) {
    steps.begin(Step::root_directory).text(r.path);
  } else {
    std::string options = sys::overlay_options(r.lower_dirs, r.upper_dir, r.work_dir);
    // The writable layer is deleted with its container, so it needs no fsync.
    options = sys::with_context(options, r.label) + ",volatile";
    if (options.size() < sys::kMaxMountOptionBytes) {
      steps.begin(Step::root_overlay).text(r.path).text(options);
    } else {
      steps.begin(Step::root_layers).text(r.path).text(r.upper_dir).text(r.work_dir);
      steps.texts({r.lower_dirs.rbegin(), r.lower_dirs.rend()}).text(r.label);
    }
  }
}

// Adds ID-mapped mounts of the root's layers below `scratch`, and returns their paths.
RootSource add_idmapped_root(StepWriter& steps, const RootSource& root,
                             const std::string& scratch) {
  RootSource out = root;
  if (root.lower_dirs.empty()) {
    steps.begin(Step::map_layer).text(root.path).text(root.path);
    return out;
  }
  constexpr std::uint64_t owner_only = 0700;
  const auto map = [&](const std::string& source, const std::string& target) {
    steps.begin(Step::make_directory).text(target).number(owner_only);
    steps.begin(Step::map_layer).text(source).text(target);
  };
  steps.begin(Step::make_directory).text(scratch).number(owner_only);
  for (std::size_t i = 0; i < root.lower_dirs.size(); ++i) {
    out.lower_dirs[i] = fmt::format("{}/{}", scratch, i);
    map(root.lower_dirs[i], out.lower_dirs[i]);
  }
  const std::string writable = scratch + "/top";
  const std::size_t slash = root.upper_dir.rfind('/');
  map(root.upper_dir.substr(0, slash), writable);
  out.upper_dir = writable + root.upper_dir.substr(slash);
  out.work_dir = writable + root.work_dir.substr(root.work_dir.rfind('/'));
  return out;
}

Error config_error(std::string_view field, std::string_view reason) {
  return Error{Code::invalid, "config.json: " + std::string(field) + ": " + std::string(reason)};
}

struct NamespaceType {
  std::string_view name;
  int flag;
};
constexpr NamespaceType namespace_types[] = {
    {"mount", CLONE_NEWNS},  {"pid", CLONE_NEWPID}, {"network", CLONE_NEWNET},
    {"ipc", CLONE_NEWIPC},   {"uts", CLONE_NEWUTS}, {"cgroup", CLONE_NEWCGROUP},
    {"time", CLONE_NEWTIME},
};

// The devices of every container (OCI runtime-spec, "Default Devices").
struct StandardDevice {
  const char* path;
  unsigned major, minor;
};
constexpr StandardDevice standard_devices[] = {{"/dev/null", 1, 3},    {"/dev/zero", 1, 5},
                                               {"/dev/full", 1, 7},    {"/dev/random", 1, 8},
                                               {"/dev/urandom", 1, 9}, {"/dev/tty", 5, 0}};

sys::CapabilitySet capability_set(const oci::Strings& names) {
  sys::CapabilitySet set = 0;
  for (const auto& name : names) {
    if (auto number = sys::capability_number(name)) {
      set |= sys::CapabilitySet{1} << static_cast<unsigned>(*number);
    }
  }
  return set & sys::bounding_capabilities();
}

class PlanCompiler {
 public:
  PlanCompiler(const oci::Spec& config, const LaunchContext& context)
      : config_(config), context_(context) {
    for (const auto& ns : config.namespaces) {
      if (ns.type == "user") userns_path_ = ns.path;
      if (ns.type == "cgroup") has_cgroup_namespace_ = true;
    }
    if (!userns_path_.empty() && !config.uid_mappings.empty())
      host_id_base_ = static_cast<std::uint64_t>(config.uid_mappings.front().host_id);
  }

  Result<LaunchPlan> container() {
    begin(config_.process);
    SKIFF_CHECK(namespaces());
    for (const auto& [name, value] : config_.sysctls) {
      steps_.begin(Step::write).text(sysctl_path(name)).text(value);
    }
    if (!userns_path_.empty())
      steps_.begin(Step::open_userns).text(userns_path_).number(host_id_base_);
    open_binds();
    steps_.begin(Step::propagation).text("/").number(MS_REC | MS_SLAVE);
    add_root(steps_, userns_path_.empty()
                         ? context_.root
                         : add_idmapped_root(steps_, context_.root, context_.bundle + "/layers"));
    // Hooks need the host's files and the container's mounts at once, so they delay the pivot.
    const bool has_hooks = !config_.hooks.empty();
    steps_.begin(has_hooks ? Step::change_root : Step::pivot).text(context_.root.path);
    SKIFF_CHECK(mounts());
    devices();
    if (has_hooks) steps_.begin(Step::await_hooks).begin(Step::pivot).text(context_.root.path);
    for (const auto& p : config_.readonly_paths) {
      steps_.begin(Step::read_only_path).text(p);
    }
    for (const auto& p : config_.masked_paths) {
      steps_.begin(Step::mask).text(p);
    }
    const oci::Process& init_process = config_.process;
    if (!init_process.terminal) chown_stdio(init_process);
    if (!userns_path_.empty()) enter_user_namespace();
    for (const auto& hook : oci::hook_calls(config_, Hook::Stage::start_container, context_.bundle,
                                            context_.container_id)) {
      steps_.begin(Step::start_hook).text(hook.path).texts(hook.args).texts(hook.env);
      steps_.number(static_cast<std::uint64_t>(hook.timeout.count())).text(hook.state);
    }
    SKIFF_CHECK(process(init_process, true, config_.read_only_root));
    SKIFF_TRY(plan_.steps, steps_.finish());
    return std::move(plan_);
  }

  Result<LaunchPlan> exec_process(const oci::Process& process_object) {
    begin(process_object);
    if (!process_object.terminal) chown_stdio(process_object);
    steps_.begin(Step::join_container)
        .number(CLONE_NEWNS | CLONE_NEWNET | CLONE_NEWIPC | CLONE_NEWUTS |
                (has_cgroup_namespace_ ? CLONE_NEWCGROUP : 0U) |
                (userns_path_.empty() ? 0U : CLONE_NEWUSER));
    SKIFF_CHECK(process(process_object, false, false));
    SKIFF_TRY(plan_.steps, steps_.finish());
    return std::move(plan_);
  }

 private:
  void begin(const oci::Process& process) {
    for (const auto& file : context_.cgroup.task_files) steps_.begin(Step::join_cgroup).text(file);
    plan_.cgroup_directory = context_.cgroup.unified_directory;
    steps_.begin(Step::oom_score_adj).number(static_cast<std::uint64_t>(process.oom_score_adj));
    steps_.begin(Step::session);
    // Labels apply at the next exec. They go through the host's /proc, as an image could fake one.
    const std::string& profile = process.apparmor_profile;
    if (!profile.empty()) {
      steps_.begin(Step::write).text("/proc/self/attr/exec").text("exec " + profile);
    }
    const std::string& label = process.selinux_label;
    if (!label.empty()) steps_.begin(Step::write).text("/proc/self/attr/exec").text(label);
  }

  Result<void> namespaces() {
    for (const auto& ns : config_.namespaces) {
      const std::string& type = ns.type;
      if (type == "user") continue;  // joined last: host privileges are needed until then
      const auto* known = std::find_if(std::begin(namespace_types), std::end(namespace_types),
                                       [&](const NamespaceType& t) { return t.name == type; });
      if (known == std::end(namespace_types)) {
        return config_error("linux.namespaces", "\"" + type + "\" namespaces are not supported");
      }
      const std::string& path = ns.path;
      if (known->flag == CLONE_NEWPID && !path.empty()) {
        plan_.pid_namespace = path;
      } else if (!path.empty()) {
        steps_.begin(Step::join_namespace)
            .text(path)
            .number(static_cast<std::uint64_t>(known->flag));
      } else if (known->flag == CLONE_NEWCGROUP) {
        creates_cgroup_namespace_ = true;
      } else {
        plan_.clone_flags |= static_cast<std::uint64_t>(known->flag);
      }
    }
    if ((plan_.clone_flags & CLONE_NEWNS) == 0) {
      return config_error("linux.namespaces", "a new mount namespace is required");
    }
    // After joining the cgroups, because the current cgroup becomes the namespace's root.
    if (creates_cgroup_namespace_ && userns_path_.empty()) {
      steps_.begin(Step::unshare).number(CLONE_NEWCGROUP);
    }
    if (plan_.clone_flags & CLONE_NEWNET) steps_.begin(Step::loopback);
    return {};
  }

  // Namespaces that are created inside belong to it, so that its root can mount. The kernel locks
  // the mounts that it copies: they cannot be removed or made writable there.
  void enter_user_namespace() {
    steps_.begin(Step::join_userns);
    steps_.begin(Step::unshare)
        .number(CLONE_NEWNS | (creates_cgroup_namespace_ ? CLONE_NEWCGROUP : 0U));
  }

  // Opens bind sources before pivot_root hides the host's file system.
  void open_binds() {
    const std::set<std::string_view> canonical(context_.canonical_sources.begin(),
                                               context_.canonical_sources.end());
    std::uint64_t slot = 0;
    for (const auto& m : config_.mounts) {
      auto options = parse_mount_options(m.options);
      if (m.type == "cgroup") {
        for (const auto& [name, directory] : context_.cgroup_directories) {
          // As in runc, a container in the host's cgroup namespace sees the whole v2 hierarchy.
          const bool whole =
              !has_cgroup_namespace_ && name.empty() && !context_.cgroup_mounts.empty();
          steps_.begin(Step::open_bind).number(slot++);
          steps_.text(whole ? context_.cgroup_mounts.front().second : directory);
          steps_.number(options.bind_flags | bind_private);
        }
        continue;
      }
      if (!options.bind) continue;
      std::string source = m.source;
      if (!source.starts_with('/')) source = context_.bundle + "/" + source;
      std::uint64_t flags = options.bind_flags;
      if ((flags & (bind_private | bind_slave | bind_shared)) == 0) flags |= bind_private;
      if (canonical.contains(source)) flags |= bind_no_symlinks;
      steps_.begin(Step::open_bind).number(slot).text(source).number(flags);
      if (!userns_path_.empty()) steps_.begin(Step::map_bind).number(slot);
      ++slot;
    }
    if (context_.bind_mount_devices) open_devices(slot);
  }

  // Without mknod, bind the host's devices. A user namespace may mount proc and sysfs only if they
  // are already visible, so the container's are mounted over the host's.
  void open_devices(std::uint64_t slot) {
    const auto open = [&](std::string_view path, std::uint64_t extra_flags = 0) {
      steps_.begin(Step::open_bind).number(slot++).text(path);
      steps_.number(bind_private | bind_optional | extra_flags);
    };
    first_host_slot_ = slot;
    for (const char* path : {"/proc", "/sys"}) open(path, bind_recursive);
    for (const auto& d : standard_devices) open(d.path);
    for (const auto& d : config_.devices) open(d.path);
  }

  Result<void> mounts() {
    std::uint64_t slot = 0;
    for (const auto& m : config_.mounts) {
      std::string target = m.destination;
      if (target.empty()) return config_error("mounts", "a mount has no destination");
      if (!target.starts_with('/')) target.insert(0, "/");
      auto options = parse_mount_options(m.options);
      if (m.type == "cgroup") {
        cgroup_mounts(target, options, slot);
        continue;
      }
      if (target == "/dev" && options.bind) creates_dev_ = false;
      if (options.bind) {
        steps_.begin(Step::attach_bind).number(slot++).text(target);
        continue;
      }
      const std::string& type = m.type;
      if (type == "devpts") map_tty_gid(options.data);
      if (type == "devpts" || type == "tmpfs") {
        options.data = sys::with_context(options.data, context_.root.label);
      }
      if (context_.bind_mount_devices && (type == "proc" || type == "sysfs")) {
        const std::uint64_t below = first_host_slot_ + (type == "proc" ? 0 : 1);
        steps_.begin(Step::attach_bind).number(below).text(target);
      }
      steps_.begin(Step::mount)
          .text(m.source)
          .text(target)
          .text(m.type)
          .number(options.flags)
          .text(options.data);
    }
    return {};
  }

  void cgroup_mounts(const std::string& target, const MountOptions& options, std::uint64_t& slot) {
    const auto& directories = context_.cgroup_directories;
    if (directories.size() == 1 && directories.front().first.empty()) {
      steps_.begin(Step::attach_bind).number(slot++).text(target);
      return;
    }
    if (directories.empty()) return;
    const unsigned long flags = MS_NOSUID | MS_NODEV | MS_NOEXEC;
    steps_.begin(Step::mount)
        .text("tmpfs")
        .text(target)
        .text("tmpfs")
        .number(flags)
        .text("mode=755");
    for (const auto& [name, directory] : directories) {
      steps_.begin(Step::attach_bind).number(slot++).text(target + "/" + name);
      // cpu and cpuacct may be one hierarchy, which programs look for by either name.
      if (name.find(',') == std::string::npos) continue;
      for (const auto& part : split_nonempty<std::string>(name, ","))
        steps_.begin(Step::symlink).text(name).text(target + "/" + part);
    }
    if ((options.flags & MS_RDONLY) == 0) return;
    // Step::read_only_path would mount a copy, and mountinfo would list each hierarchy twice.
    steps_.begin(Step::mount).text("tmpfs").text(target).text("tmpfs");
    steps_.number(flags | MS_REMOUNT | MS_BIND | MS_RDONLY).text("");
  }

  void mknod(std::string_view path, std::uint64_t mode, std::uint64_t major, std::uint64_t minor,
             std::uint64_t uid = 0, std::uint64_t gid = 0) {
    steps_.begin(Step::node).text(path).number(mode).number(major).number(minor);
    steps_.number(uid).number(gid);
  }

  void devices() {
    if (!creates_dev_) return;
    constexpr std::uint64_t character = 0020000;
    constexpr std::uint64_t block = 0060000;
    std::uint64_t next_slot = first_host_slot_ + 2;
    for (const auto& d : standard_devices) {
      if (context_.bind_mount_devices) {
        steps_.begin(Step::attach_bind).number(next_slot++).text(d.path);
      } else {
        mknod(d.path, character | 0666, d.major, d.minor);
      }
    }
    constexpr std::pair<const char*, const char*> links[] = {{"/proc/self/fd", "/dev/fd"},
                                                             {"/proc/self/fd/0", "/dev/stdin"},
                                                             {"/proc/self/fd/1", "/dev/stdout"},
                                                             {"/proc/self/fd/2", "/dev/stderr"},
                                                             {"pts/ptmx", "/dev/ptmx"}};
    if (::access("/proc/kcore", F_OK) == 0) {
      steps_.begin(Step::symlink).text("/proc/kcore").text("/dev/core");
    }
    for (const auto& [to, from] : links) steps_.begin(Step::symlink).text(to).text(from);
    for (const auto& d : config_.devices) {
      const std::string& path = d.path;
      const std::uint64_t slot = next_slot++;
      if (path == "/dev/ptmx" || !path.starts_with('/')) continue;
      if (context_.bind_mount_devices) {
        steps_.begin(Step::attach_bind).number(slot).text(path);
        continue;
      }
      const auto number = [](std::int64_t n) { return static_cast<std::uint64_t>(n); };
      mknod(path, (d.type == 'b' ? block : character) | d.mode, number(d.major), number(d.minor),
            number(d.uid), number(d.gid));
    }
  }

  Result<void> process(const oci::Process& p, bool is_init_process, bool read_only_root) {
    auto uid = static_cast<std::uint64_t>(p.user.uid);
    if (p.terminal) {
      steps_.begin(Step::terminal).number(uid).number(is_init_process && creates_dev_ ? 1 : 0);
      plan_.tty = true;
    }
    const std::string& cwd = p.cwd;
    steps_.begin(Step::directory).text(cwd.empty() ? "/" : cwd);
    steps_.number((is_init_process ? 0 : std::uint64_t{directory_must_exist}) |
                  (p.default_home ? std::uint64_t{directory_find_home} : 0));
    steps_.number(uid);
    if (read_only_root) steps_.begin(Step::read_only_root);
    steps_.begin(Step::umask).number(0022);
    const bool no_new_privileges = p.no_new_privileges;
    // Without no_new_privs, the filter must be loaded before dropping privileges. With it, load the
    // filter as late as possible, so that it need not allow the setup calls.
    if (!no_new_privileges) SKIFF_CHECK(seccomp());
    credentials(p);
    if (no_new_privileges) {
      steps_.begin(Step::no_new_privileges);
      SKIFF_CHECK(seccomp());
    }
    if (p.args.empty()) return config_error("process.args", "required");
    steps_.begin(Step::exec).texts(p.args).texts(p.env);
    const auto name = config_.annotations.find(kProgramNameAnnotation);
    if (is_init_process && name != config_.annotations.end()) steps_.text(name->second);
    return {};
  }

  void chown_stdio(const oci::Process& p) {
    const auto uid = static_cast<std::uint64_t>(p.user.uid);
    steps_.begin(Step::stdio_owner).number(host_id_base_ + uid);
  }

  // Maps the GID of the tty group in devpts's options from the container's to the host's.
  void map_tty_gid(std::string& options) const {
    const std::string given = "gid=5";
    const std::size_t at = options.find(given);
    if (at == std::string::npos) return;
    if (context_.single_uid) options.replace(at, given.size(), "gid=0");
    if (userns_path_.empty()) return;
    options.replace(at, given.size(), fmt::format("gid={}", host_id_base_ + 5));
  }

  void credentials(const oci::Process& p) {
    const UserIds& user = p.user;
    auto bounding = capability_set(p.bounding);
    steps_.begin(Step::credentials)
        .number(static_cast<std::uint64_t>(user.uid))
        .number(static_cast<std::uint64_t>(user.gid))
        .number(bounding)
        .number(user.groups.size());
    for (const auto& g : user.groups) {
      steps_.number(static_cast<std::uint64_t>(g));
    }
    steps_.begin(Step::capabilities)
        .number(capability_set(p.effective))
        .number(capability_set(p.permitted))
        .number(0)   // inheritable
        .number(0);  // ambient
  }

  Result<void> seccomp() {
    if (!config_.seccomp) return {};
    SKIFF_TRY(auto program, sys::compile_seccomp(*config_.seccomp));
    std::uint64_t flags = 0;
    for (const std::string& flag : config_.seccomp->flags) {
      if (flag == "SECCOMP_FILTER_FLAG_LOG") {
        flags |= SECCOMP_FILTER_FLAG_LOG;
      } else if (flag == "SECCOMP_FILTER_FLAG_SPEC_ALLOW") {
        flags |= SECCOMP_FILTER_FLAG_SPEC_ALLOW;
      } else if (flag != "SECCOMP_FILTER_FLAG_TSYNC") {  // the process has one thread
        return Error{Code::invalid, "seccomp profile: unsupported flag " + flag};
      }
    }
    steps_.begin(Step::seccomp)
        .number(flags)
        .binary(std::string_view(reinterpret_cast<const char*>(program->data()),
                                 program->size() * sizeof(std::uint64_t)));
    return {};
  }

  const oci::Spec& config_;
  const LaunchContext& context_;
  StepWriter steps_;
  LaunchPlan plan_;
  bool creates_dev_ = true;
  bool has_cgroup_namespace_ = false;
  bool creates_cgroup_namespace_ = false;
  std::uint64_t first_host_slot_ = 0;  // slot of the node's /proc, /sys and devices
  std::string userns_path_;            // the pod's user namespace; "": the host's
  std::uint64_t host_id_base_ = 0;
};

}  // namespace

Result<LaunchPlan> plan_launch(const oci::Spec& config, const LaunchContext& context) {
  return PlanCompiler(config, context).container();
}

Result<LaunchPlan> plan_exec(const oci::Spec& config, const oci::Process& process,
                             const LaunchContext& context) {
  return PlanCompiler(config, context).exec_process(process);
}

}  // namespace skiff::runtime
