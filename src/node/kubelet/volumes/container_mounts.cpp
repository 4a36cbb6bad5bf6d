// Translates a container's volumeMounts and volumeDevices for the runtime.
#include <fcntl.h>
#include <linux/openat2.h>
#include <unistd.h>

#include "common/pod.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/system.hpp"
#include "spec/container_config.hpp"
#include "volumes/layout.hpp"
#include "volumes/shared_paths.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {
namespace {

Result<std::string> sub_path_of(corev1::VolumeMount mount, const Environment& environment) {
  std::string path = mount.sub_path();
  if (const auto& expression = mount.sub_path_expr(); !expression.empty()) {
    SKIFF_TRY(path, expand_path(expression, environment));
  }
  if (path.starts_with('/')) {
    return invalid("error SubPath `" + path + "` must not be an absolute path");
  }
  for (std::string_view rest = path; !rest.empty();) {
    if (next_token(rest, '/') == "..")
      return invalid("unable to provision SubPath `" + path + "`: must not contain '..'");
  }
  return path;
}

// The runtime would create a missing subPath. It reports all other errors.
Result<void> check_sub_path_exists(const runtime::Mount& mount) {
  if (mount.sub_path.empty()) return {};
  const UniqueFd volume(::open(mount.host_path.c_str(), O_PATH | O_CLOEXEC));
  const int fd =
      sys::real_system().open_at(volume.get(), mount.sub_path.c_str(), O_PATH, 0, RESOLVE_BENEATH);
  const UniqueFd found(fd);
  if (fd != -ENOENT) return {};
  return invalid(
      fmt::format("failed to create subPath \"{}\" in a read-only volume", mount.sub_path));
}

struct NestedMounts {
  Result<std::vector<runtime::Mount>> mounts;
  // Of the new mount points and their parents, which remain after a failure too.
  std::uint64_t entries = 0, state_bytes = 0;
};

// Calls prepare_nested_mounts(). `in_memory` are those of the volumes in the state directory.
NestedMounts make_nested_mounts(const std::set<std::string>& volumes,
                                const std::set<std::string>& in_memory,
                                runtime::ContainerConfig config, runtime::StateUsage usage) {
  NestedMounts out{std::vector<runtime::Mount>()};
  const auto reserve = [&](const std::string& volume) -> Result<void> {
    if (in_memory.contains(volume)) {
      const std::uint64_t bytes = tmpfs_entry_bytes();
      SKIFF_CHECK(runtime::check_state_space(volume, bytes, usage));
      out.state_bytes += bytes;
      usage.pod += bytes;
      usage.node += bytes;
    }
    ++out.entries;
    return {};
  };
  const Result<void> done = prepare_nested_mounts(volumes, config, reserve);
  out.mounts = std::move(config.mounts);
  if (!done) out.mounts = done.error();
  return out;
}

}  // namespace

Result<std::vector<runtime::Mount>> VolumeManager::mounts(corev1::Pod pod,
                                                          corev1::Container container,
                                                          const Environment& environment) const {
  const api::ByName volumes(pod.spec().volumes());
  std::vector<runtime::Mount> out;
  Budget expanded(64U << 10U);
  for (const corev1::VolumeMount m : container.volume_mounts()) {
    SKIFF_TRY(const ReadyVolume ready, find_ready(pod.uid(), m.name()));
    const corev1::Volume volume = volumes[m.name()];
    if (ready.block) return invalid("volume " + m.name() + " is a block device");
    runtime::Mount mount;
    mount.container_path = m.mount_path();
    if (!mount.container_path.starts_with('/')) mount.container_path.insert(0, "/");
    mount.host_path = ready.path;
    SKIFF_TRY(mount.sub_path, sub_path_of(m, environment));
    if (!m.sub_path_expr().empty() && !expanded.spend(mount.sub_path.size()))
      return invalid("the container's subPathExpr values are too long in total");
    const bool from_api = is_from_api(volume_type(volume));
    mount.read_only = m.read_only() || ready.read_only;
    // A PVC can refer to any host directory; only those in the data directory are managed by skiff.
    const bool managed =
        from_api || mount.host_path.starts_with(root_.substr(0, root_.rfind('/') + 1));
    mount.relabel = managed && !volume.has_host_path() && !volume.has_image() && !volume.has_nfs();
    mount.recursive_read_only = is_recursively_read_only(m);
    if (m.mount_propagation() == corev1::MountPropagationMode::kHostToContainer) {
      mount.propagation = runtime::Propagation::host_to_container;
    } else if (m.mount_propagation() == corev1::MountPropagationMode::kBidirectional) {
      mount.propagation = runtime::Propagation::bidirectional;
    }
    out.push_back(std::move(mount));
  }
  return out;
}

Result<std::vector<runtime::Device>> VolumeManager::devices(corev1::Pod pod,
                                                            corev1::Container container) const {
  std::vector<runtime::Device> out;
  for (const corev1::VolumeDevice device : container.volume_devices()) {
    SKIFF_TRY(const ReadyVolume ready, find_ready(pod.uid(), device.name()));
    if (!ready.block) return invalid("volume " + device.name() + " is not a block device");
    SKIFF_TRY(const CString path, CString::from(device.device_path(), "the devicePath"));
    if (!path.str().starts_with('/'))
      return invalid(fmt::format("error DevicePath `{}` must be an absolute path", path.str()));
    out.push_back({ready.path, path.str(), ready.read_only ? "r" : "rwm"});
  }
  return out;
}

Task<Result<void>> VolumeManager::prepare_mounts(PodPtr pod, runtime::ContainerConfig* container) {
  std::set<std::string> sources;
  for (runtime::Mount& mount : container->mounts) {
    SKIFF_CO_CHECK(CString::from(mount.host_path, "the source of a mount"));
    SKIFF_CO_TRY(mount.sub_path, checked_path(mount.sub_path, "a subPath"));
    SKIFF_CO_TRY(mount.container_path, checked_path(mount.container_path, "the target of a mount"));
    sources.insert(mount.host_path);
  }
  std::set<std::string> in_memory;
  std::set<std::string> from_api;
  std::vector<ReadyVolume> claims;
  std::vector<corev1::HostPathVolumeSource> host_paths;
  for (const corev1::Volume volume : pod->spec().volumes()) {
    const Result<ReadyVolume> ready = find_ready(pod->uid(), volume.name());
    auto& groups = container->security.supplemental_groups;
    if (ready && ready->group && std::ranges::count(groups, *ready->group) == 0)
      groups.push_back(*ready->group);
    if (!ready || !sources.contains(ready->path)) continue;
    if (is_in_memory(volume_type(volume))) in_memory.insert(ready->path);
    if (is_from_api(volume_type(volume))) from_api.insert(ready->path);
    if (volume.has_host_path()) host_paths.push_back(volume.host_path());
    if (ready->requirement != Requirement::none) claims.push_back(*ready);
  }
  // `pod` keeps the views valid.
  auto prepare = [pod, from_api, in_memory, claims, host_paths, mounts = container->mounts,
                  rootfs = container->rootfs, shared = options_.shared_paths,
                  data_dir = root_.substr(0, root_.rfind('/') + 1),
                  usage = state_account_.usage(pod->uid())]() -> Result<NestedMounts> {
    for (const auto source : host_paths) SKIFF_CHECK(ensure_host_path(source));
    for (const ReadyVolume& claim : claims) {
      const std::string failure = "failed to open the volume " + claim.path;
      if (::access(claim.path.c_str(), F_OK) != 0) return errno_error(errno, failure);
      if (claim.requirement == Requirement::is_mount_point && !is_mounted(claim.path)) {
        return invalid(failure + ": its file system is no longer mounted; mount it again");
      }
      if (claim.creates_sub_paths) continue;
      for (const runtime::Mount& mount : mounts) {
        if (mount.host_path == claim.path) SKIFF_CHECK(check_sub_path_exists(mount));
      }
    }
    runtime::ContainerConfig config;
    config.mounts = mounts;
    config.rootfs = rootfs;
    for (runtime::Mount& mount : config.mounts)
      SKIFF_CHECK(apply_shared_paths(shared, data_dir, mount));
    protect_read_only_paths(shared, config.mounts);
    return make_nested_mounts(from_api, in_memory, std::move(config), usage);
  };
  SKIFF_CO_TRY(
      NestedMounts nested,
      co_await isolated(pod->uid() + " mount points " + container->name, std::move(prepare)));
  if (nested.entries > 0) {
    Written& written = written_[pod->uid()];
    written.state_bytes += nested.state_bytes;
    written.charge = state_account_.charge(pod->ns(), pod->uid(), written.state_bytes);
    written.mount_points += nested.entries;
  }
  SKIFF_CO_TRY(container->mounts, std::move(nested.mounts));
  co_return Result<void>();
}

}  // namespace skiff::kubelet
