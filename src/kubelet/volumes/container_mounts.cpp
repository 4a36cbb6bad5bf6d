// Translates a container's volumeMounts and volumeDevices for the runtime.
#include <filesystem>

#include "common/pod.hpp"
#include "common/recursive_read_only.hpp"
#include "volumes/layout.hpp"
#include "volumes/volumes.hpp"

namespace skiff::kubelet {
namespace {

Result<std::string> sub_path_of(corev1::VolumeMount mount, const Environment& environment) {
  std::string path = mount.sub_path();
  if (const std::string& expression = mount.sub_path_expr(); !expression.empty()) {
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

Error not_set_up(corev1::Volume volume) {
  return {Code::unavailable, "volume " + volume.name() + " is not set up yet"};
}

}  // namespace

Result<std::vector<runtime::Mount>> VolumeManager::mounts(corev1::Pod pod,
                                                          corev1::Container container,
                                                          const Environment& environment) const {
  std::vector<runtime::Mount> out;
  for (const corev1::VolumeMount m : container.volume_mounts()) {
    const corev1::Volume volume = find_named(pod.spec().volumes(), m.name());
    if (!volume.is_set()) return invalid("volume " + m.name() + " not found");
    runtime::Mount mount;
    mount.container_path = m.mount_path();
    if (!mount.container_path.starts_with('/')) mount.container_path.insert(0, "/");
    mount.host_path = path_of(pod, volume);
    if (mount.host_path.empty()) return not_set_up(volume);
    SKIFF_TRY(mount.sub_path, sub_path_of(m, environment));
    // Volumes populated from the API are always read-only (as upstream since 1.9.6).
    const bool from_api = is_from_api(volume_type(volume));
    mount.read_only = m.read_only() || from_api || volume.has_image() ||
                      volume.persistent_volume_claim().read_only();
    mount.no_exec = volume.has_image();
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
    const corev1::Volume volume = find_named(pod.spec().volumes(), device.name());
    if (!volume.is_set()) return invalid("volume " + device.name() + " not found");
    const std::string path = path_of(pod, volume);
    if (path.empty()) return not_set_up(volume);
    out.push_back({path, device.device_path(), "rwm"});
  }
  return out;
}

}  // namespace skiff::kubelet
