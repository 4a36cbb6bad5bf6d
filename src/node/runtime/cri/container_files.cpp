// The on-disk state of a container.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "cri/codec.hpp"
#include "cri/files.hpp"
#include "cri/hooks.hpp"
#include "image/layer_stack.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/lib/linux/security.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/lib/linux/users.hpp"
#include "skiff/node/runtime/state_space.hpp"
#include "spec/mount_order.hpp"
#include "spec/oci_config.hpp"
#include "spec/seccomp_json.hpp"

namespace skiff::runtime {
namespace {

Result<std::optional<sys::SeccompProfile>> seccomp_section(const ContainerContext& s) {
  const SecurityContext& security = s.config.security;
  if (security.privileged || security.seccomp.type == SeccompType::unconfined) return std::nullopt;
  const sys::CapabilitySet capabilities = sys::adjust_capabilities(
      sys::default_capabilities(), security.add_capabilities, security.drop_capabilities);
  if (security.seccomp.type == SeccompType::runtime_default) {
    return sys::default_seccomp_profile(capabilities);
  }
  std::string path = security.seccomp.localhost_path;
  if (!path.starts_with('/')) path = s.seccomp_root + "/" + path;
  SKIFF_TRY(const auto json, annotate(api::read_json_file(path), "cannot load seccomp profile"));
  return seccomp_from_json(json, capabilities);
}

// A link would move the kernel file system away from its masks (CVE-2023-27561).
Result<void> check_kernel_directories(const std::vector<std::string>& layers) {
  MergedView image(layers);
  for (const char* path : kernel_directories) {
    const MergedEntry& entry = image.entry(path);
    if (entry.type == 0 || entry.type == S_IFDIR) continue;
    return Error{Code::invalid, "failed to use the image: " + entry.path +
                                    " is not a plain directory; remove it from the image"};
  }
  return {};
}

// Gives each VOLUME of the image a writable copy of its content, which lives as long as the
// container. No copy is needed where another mount already provides the path.
Result<std::vector<Mount>> make_anonymous_volumes(const ContainerContext& s,
                                                  const std::vector<Mount>& mounts) {
  constexpr std::size_t max_volumes = 256;
  if (s.config.image_config.volumes.size() > max_volumes) {
    return invalid(
        fmt::format("failed to use the image: it has more than {} VOLUME paths", max_volumes));
  }
  std::map<std::string, std::vector<std::string>> volumes;  // sorted, so parents come first
  for (const auto& path : s.config.image_config.volumes) {
    auto entry = resolve_in_layers(s.config.rootfs.lower_dirs, path);
    if (!entry) return annotate(entry.error(), "failed to resolve the image's VOLUME " + path);
    // The root and regular files cannot be covered by a directory; they stay as the image has them.
    if (entry->path.empty() || (entry->type != 0 && entry->type != S_IFDIR)) continue;
    volumes[entry->path] = std::move(entry->sources);
  }
  SKIFF_TRY(auto provided, mount_targets(s.config.rootfs.lower_dirs, mounts));
  provided.insert(provided.end(), std::begin(kernel_directories), std::end(kernel_directories));
  std::vector<Mount> out;
  for (const auto& volume : volumes) {
    const auto covers = [&](const std::string& path) { return is_within(volume.first, path); };
    if (std::ranges::any_of(provided, covers)) continue;
    // The copy of an outer volume has this one too, if the image does.
    if (!volume.second.empty() && std::ranges::any_of(out, covers, &Mount::container_path))
      continue;
    Mount& m = out.emplace_back();
    m.container_path = volume.first;
    m.host_path = fmt::format("{}/volumes/{}", s.layout.layer(s.id), out.size());
    SKIFF_CHECK(copy_layers(volume.second, m.host_path));
  }
  return out;
}

RootSource root_source(const ContainerContext& s) {
  RootSource root;
  std::string layer = s.layout.layer(s.id);
  if (!s.overlay || s.config.rootfs.lower_dirs.empty()) {
    root.path = layer + "/rootfs";
    return root;
  }
  root.path = s.layout.container(s.sandbox_id, s.id) + "/rootfs";
  root.lower_dirs = s.config.rootfs.lower_dirs;
  root.upper_dir = layer + "/upper";
  root.work_dir = layer + "/work";
  return root;
}

LaunchContext launch_context(const ContainerContext& s) {
  LaunchContext context;
  context.container_id = s.id;
  context.bundle = s.layout.container(s.sandbox_id, s.id);
  context.root = root_source(s);
  std::string group = container_cgroup(s.sandbox, s.id);
  context.cgroup = s.cgroups->entry(group);
  context.cgroup_directories = s.cgroups->directories(group);
  for (const auto& hierarchy : s.cgroups->layout().hierarchies) {
    context.cgroup_mounts.emplace_back(hierarchy.name, hierarchy.mount_point);
  }
  const sys::UserRange users = sys::user_range();
  context.bind_mount_devices = !users.maps_all_uids;
  context.single_uid = users.count == 1;
  return context;
}

Result<void> make_root(const ContainerContext& s) {
  RootSource root = root_source(s);
  SKIFF_CHECK(make_directories(root.path));
  if (root.lower_dirs.empty()) {
    SKIFF_CHECK(copy_layers(s.config.rootfs.lower_dirs, root.path));
    return write_text(s.layout.copy_size(s.id), fmt::to_string(sys::tree_usage(root.path).bytes));
  }
  SKIFF_CHECK(make_directories(root.upper_dir));
  SKIFF_CHECK(make_directories(root.work_dir));
  // The overlay's top directory has the upper one's owner and mode: make it the image's.
  struct stat st;
  const std::string& top = root.lower_dirs.back();
  if (::stat(top.c_str(), &st) != 0) return errno_error(errno, "image layer " + top);
  if (::chown(root.upper_dir.c_str(), st.st_uid, st.st_gid) != 0 ||
      ::chmod(root.upper_dir.c_str(), st.st_mode & 07777U) != 0) {
    return errno_error(errno, "failed to prepare " + root.upper_dir);
  }
  return {};
}

// Relabels the host files that the container uses.
Result<void> relabel_files(const ContainerContext& s, const RootSource& root,
                           const std::string& layer_label) {
  if (root.label.empty()) return {};
  const std::string shared = s.layout.shared_files(s.sandbox_id);
  for (const char* file : shared_file_names) SKIFF_CHECK(sys::relabel(shared + file, root.label));
  SKIFF_CHECK(sys::relabel(s.layout.sandbox(s.sandbox_id) + "/shm", root.label));
  for (const Mount& mount : s.config.mounts) {
    if (mount.relabel) SKIFF_CHECK(sys::relabel(mount.host_path, root.label));
  }
  // The overlay has its own label, but mmap checks the label of the underlying file.
  for (const std::string& layer : root.lower_dirs) SKIFF_CHECK(sys::relabel(layer, layer_label));
  return sys::relabel(s.layout.layer(s.id), root.label);
}

Result<void> make_cgroup(const ContainerContext& s, const oci::Spec& config) {
  std::string group = container_cgroup(s.sandbox, s.id);
  SKIFF_CHECK(s.cgroups->create(group));
  SKIFF_CHECK(s.cgroups->set_limits(group, container_limits(s.config.resources)));
  return s.cgroups->set_devices(group, config.device_rules);
}

// `bytes` is all that the container needs in the state directory.
Result<void> write_config(const ContainerContext& s, const std::string& bundle,
                          std::string_view json, std::size_t bytes) {
  SKIFF_CHECK(make_directories(s.layout.configs(), 0700));
  SKIFF_CHECK(check_state_space(s.layout.configs(), bytes, s.state_usage));
  const std::string file = s.layout.config(s.id), link = bundle + "/config.json";
  SKIFF_CHECK(write_text(file, json));
  if (::symlink(file.c_str(), link.c_str()) == 0) return {};
  return errno_error(errno, "failed to create " + link);
}

Result<PreparedContainer> set_up_container(const ContainerContext& s, const HostPaths& paths,
                                           const std::string& dir) {
  OciInputs in;
  in.sandbox = &s.sandbox;
  in.container = &s.config;
  in.container_id = s.id;
  in.sandbox_dir = s.layout.sandbox(s.sandbox_id);
  in.shared_files_dir = s.layout.shared_files(s.sandbox_id);
  in.netns_path = s.layout.netns(s.sandbox_id);
  // Other programs remove pins, as k3s' uninstall script does. The shim is in the same namespace.
  if (!sys::is_namespace(in.netns_path)) {
    in.netns_path = fmt::format("/proc/{}/ns/net", s.shim_pid);
  }
  if (s.sandbox.user_namespace) in.userns_path = s.layout.userns_path(s.sandbox_id);
  in.shim_pid = s.shim_pid;
  in.pause_pid = s.pause_pid;
  in.target_pid = s.target_pid;
  in.hostname = pod_hostname(s.sandbox);
  in.cgroups_path = "/" + container_cgroup(s.sandbox, s.id);
  in.cgroups_v1 = !s.cgroups->layout().unified();
  const auto& layers = s.config.rootfs.lower_dirs;
  SKIFF_CHECK(check_kernel_directories(layers));
  SKIFF_TRY(in.user, resolve_user(s.config.security, s.config.image_config.user,
                                  read_image_file(layers, "/etc/passwd"),
                                  read_image_file(layers, "/etc/group")));
  LaunchContext context = launch_context(s);
  context.canonical_sources = paths.canonical_sources;
  in.mounts = paths.mounts;
  SKIFF_TRY(in.anonymous_volumes, make_anonymous_volumes(s, in.mounts));
  in.finalize_mounts = [&](std::vector<Mount>& all) { return resolve_targets(layers, all); };
  in.devices = paths.devices;
  SKIFF_TRY(in.seccomp, seccomp_section(s));
  SKIFF_TRY(in.apparmor,
            sys::apparmor_profile(s.config.security.apparmor, s.config.security.privileged));
  SKIFF_TRY(in.selinux, sys::selinux_labels(s.config.security.selinux, s.sandbox.uid));
  context.root.label = in.selinux.files;
  SKIFF_TRY(oci::Spec config, make_oci_config(in));
  config.root_path = context.root.path;

  SKIFF_CHECK(make_directories(dir, 0711));
  if (!s.config.log_path.empty()) {
    std::string log = s.sandbox.log_directory + "/" + s.config.log_path;
    SKIFF_CHECK(make_directories(log.substr(0, log.rfind('/'))));
  }
  SKIFF_CHECK(make_root(s));
  SKIFF_CHECK(relabel_files(s, context.root, in.selinux.layers));
  const std::string json = api::record_json(config);
  ContainerConfig kept = s.config;
  drop_process(kept);
  const std::size_t bytes = json.size() + api::record_json(kept).size();  // with container.json
  SKIFF_CHECK(write_config(s, dir, json, bytes));
  SKIFF_CHECK(make_cgroup(s, config));
  PreparedContainer out;
  out.overlay = s.overlay;
  out.state_bytes = bytes;
  SKIFF_TRY(out.plan, plan_launch(config, context));
  out.user = in.user.uid;
  out.group = in.user.gid;
  out.groups = in.user.groups;

  // Written last: a container without this file is incomplete, and recover() removes it.
  const ContainerFile record{{.id = s.id,
                              .config = std::move(kept),
                              .created_at = s.created_at,
                              .user = out.user,
                              .group = out.group,
                              .groups = out.groups},
                             context.canonical_sources,
                             s.overlay,
                             bytes};
  SKIFF_CHECK(write_text(dir + "/container.json", api::record_json(record)));
  return out;
}

}  // namespace

void drop_process(ContainerConfig& config) {
  config.env = decltype(config.env)();  // frees the capacity too
  config.command = std::vector<std::string>();
  config.args = std::vector<std::string>();
  config.image_config = {.user = config.image_config.user,
                         .stop_signal = config.image_config.stop_signal};
}

Result<PreparedContainer> prepare_container(ContainerContext s, const HostPaths& paths) {
  s.overlay = s.overlay && !has_marker_files(s.config.rootfs.lower_dirs);
  auto prepared = set_up_container(s, paths, s.layout.container(s.sandbox_id, s.id));
  if (!prepared) {
    (void)remove_container_files(s.layout, s.sandbox, s.sandbox_id, s.id, *s.cgroups);
  }
  return prepared;
}

Result<LaunchPlan> load_plan(const ContainerContext& s) {
  std::string dir = s.layout.container(s.sandbox_id, s.id);
  SKIFF_TRY(const auto config, api::read_record<oci::Spec>(dir + "/config.json"));
  SKIFF_TRY(const auto record, api::read_record<ContainerFile>(dir + "/container.json"));
  LaunchContext context = launch_context(s);
  context.root.label = config.mount_label;
  context.canonical_sources = record.canonical_sources;
  return plan_launch(config, context);
}

Result<LaunchPlan> exec_plan(const ContainerContext& s, const std::vector<std::string>& command,
                             bool tty) {
  SKIFF_TRY(const auto config,
            api::read_record<oci::Spec>(s.layout.container(s.sandbox_id, s.id) + "/config.json"));
  return plan_exec(config, make_exec_process(config, command, tty), launch_context(s));
}

Result<void> remove_container_files(const Layout& layout, const SandboxConfig& sandbox,
                                    const std::string& sandbox_id, const std::string& id,
                                    sys::Cgroups& cgroups) {
  std::string dir = layout.container(sandbox_id, id);
  // Delete the record first, so that recover() finishes an interrupted removal.
  if (::unlink((dir + "/container.json").c_str()) != 0 && errno != ENOENT && errno != ENOTDIR) {
    return errno_error(errno, "failed to remove " + dir + "/container.json");
  }
  std::string group = container_cgroup(sandbox, id);
  SKIFF_CHECK(cgroups.kill(group));
  SKIFF_CHECK(cgroups.remove(group));
  run_poststop_hooks(dir, id);
  SKIFF_CHECK(remove_all(layout.layer(id)));
  SKIFF_CHECK(remove_all(layout.config(id)));
  return remove_all(dir);
}

}  // namespace skiff::runtime
