// Translates a container's volumeMounts and volumeDevices for the runtime.
#include <fcntl.h>
#include <linux/openat2.h>
#include <unistd.h>

#include <filesystem>

#include "common/pod.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/system.hpp"
#include "spec/container_config.hpp"
#include "volumes/layout.hpp"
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
  for (const std::filesystem::path& part : std::filesystem::path(path)) {
    if (part == "..")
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

}  // namespace

Result<std::vector<runtime::Mount>> VolumeManager::mounts(corev1::Pod pod,
                                                          corev1::Container container,
                                                          const Environment& environment) const {
  std::vector<runtime::Mount> out;
  for (const corev1::VolumeMount m : container.volume_mounts()) {
    const corev1::Volume volume = find_named(pod.spec().volumes(), m.name());
    SKIFF_TRY(const ReadyVolume ready, find_ready(pod.uid(), m.name()));
    if (ready.block) return invalid("volume " + m.name() + " is a block device");
    runtime::Mount mount;
    mount.container_path = m.mount_path();
    if (!mount.container_path.starts_with('/')) mount.container_path.insert(0, "/");
    mount.host_path = ready.path;
    SKIFF_TRY(mount.sub_path, sub_path_of(m, environment));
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
  for (const runtime::Mount& mount : container->mounts) {
    SKIFF_CO_CHECK(CString::from(mount.host_path, "the source of a mount"));
    SKIFF_CO_CHECK(CString::from(mount.sub_path, "a subPath"));
    SKIFF_CO_CHECK(CString::from(mount.container_path, "the target of a mount"));
  }
  std::set<std::string> from_api;
  std::vector<ReadyVolume> claims;
  std::vector<corev1::HostPathVolumeSource> host_paths;
  for (const corev1::Volume volume : pod->spec().volumes()) {
    const Result<ReadyVolume> ready = find_ready(pod->uid(), volume.name());
    auto& groups = container->security.supplemental_groups;
    if (ready && ready->group && std::ranges::count(groups, *ready->group) == 0)
      groups.push_back(*ready->group);
    if (!ready ||
        std::ranges::count(container->mounts, ready->path, &runtime::Mount::host_path) == 0)
      continue;
    if (is_from_api(volume_type(volume))) from_api.insert(ready->path);
    if (volume.has_host_path()) host_paths.push_back(volume.host_path());
    if (ready->requirement != Requirement::none) claims.push_back(*ready);
  }
  // `pod` keeps the views valid.
  auto prepare = [pod, from_api, claims, host_paths, mounts = container->mounts,
                  rootfs = container->rootfs]() -> Result<std::vector<runtime::Mount>> {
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
    SKIFF_CHECK(prepare_nested_mounts(from_api, config));
    return std::move(config.mounts);
  };
  SKIFF_CO_TRY(container->mounts, co_await isolated(pod->uid() + " mount points " + container->name,
                                                    std::move(prepare)));
  co_return Result<void>();
}

}  // namespace skiff::kubelet
