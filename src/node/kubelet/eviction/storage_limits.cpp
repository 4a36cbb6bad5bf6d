#include "eviction/storage_limits.hpp"

#include "skiff/api/pod_resources.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "spec/container_config.hpp"
#include "volumes/layout.hpp"

namespace skiff::kubelet {
namespace {

std::uint64_t quantity_bytes(const api::Value& quantity) {
  const auto parsed = api::Quantity::parse(quantity.as_string());
  return parsed && !parsed->negative() ? static_cast<std::uint64_t>(parsed->value()) : 0;
}

// An emptyDir's sizeLimit; 0 if it has none or is in memory, where the tmpfs enforces it.
std::uint64_t limit_of_volume(corev1::Volume volume) {
  const auto source = volume.empty_dir();
  return source.medium() == "Memory" ? 0 : quantity_bytes(source.size_limit());
}

// The pod's ephemeral-storage limit. As upstream, a container without a limit counts as zero.
std::optional<api::Quantity> limit_of_pod(corev1::Pod pod) {
  const api::ResourceList limits = api::pod_limits(pod.json());
  const auto it = limits.find("ephemeral-storage");
  return it == limits.end() ? std::nullopt : std::optional(it->second);
}

std::uint64_t used_by(const std::map<std::string, sys::TreeUsage>& usage, const std::string& name) {
  const auto it = usage.find(name);
  return it == usage.end() ? 0 : it->second.bytes;
}

PodStorageUsage measure_pod_storage(corev1::Pod pod, const std::string& root_dir,
                                    const std::string& log_dir) {
  const std::string directory = root_dir + "/pods/" + pod.uid();
  const std::string volumes = volume_directory(root_dir, pod.uid(), VolumeType::empty_dir);
  const std::string logs = log_dir + "/" + log_directory_name(pod) + "/";
  PodStorageUsage usage;
  const auto scan = [&](const std::string& path) {
    const sys::TreeUsage tree = sys::tree_usage(path);
    usage.inodes += tree.files;
    return tree;
  };
  const auto spec = pod.spec();
  for (const corev1::Volume volume : spec.volumes()) {
    if (const VolumeType type = volume_type(volume); is_from_api(type)) {
      const std::string link = volume_directory(root_dir, pod.uid(), type) + volume.name();
      (is_in_memory(type) ? usage.api_volumes : usage.volumes)[volume.name()] =
          sys::tree_usage(link);
    }
    const std::string path = volumes + volume.name();
    // What is mounted there is not on this disk: memory, or a container's own file system.
    if (!volume.has_empty_dir() || is_mounted(path)) continue;
    usage.volumes[volume.name()] = scan(path);
  }
  for (const auto containers : api::container_lists(spec)) {
    for (const corev1::Container container : containers) {
      usage.containers[container.name()] = scan(logs + container.name());
    }
  }
  usage.pod_files =
      sys::file_usage(directory + "/etc-hosts") + scan(directory + "/containers").bytes;
  return usage;
}

}  // namespace

std::uint64_t PodStorageUsage::total() const {
  std::uint64_t sum = pod_files;
  for (const auto& [name, used] : volumes) sum += used.bytes;
  for (const auto& [name, used] : containers) sum += used.bytes;
  return sum;
}

Task<Result<PodStorageUsage>> scan_pod_storage(IsolatedCalls& calls, const Options& options,
                                               const PodPtr& pod, Duration timeout) {
  auto measure = [pod, root = options.root_dir,
                  logs = options.log_dir]() -> Result<PodStorageUsage> {
    return measure_pod_storage(*pod, root, logs);
  };
  return calls.run("usage " + pod->uid(), timeout, std::move(measure));
}

bool has_storage_limits(corev1::Pod pod) {
  const auto is_limited = [](corev1::Volume volume) { return limit_of_volume(volume) > 0; };
  return pod.spec().volumes().find_if(is_limited).is_set() || limit_of_pod(pod).has_value();
}

std::string storage_eviction_message(corev1::Pod pod, const PodStorageUsage& usage) {
  for (const corev1::Volume volume : pod.spec().volumes()) {
    const std::uint64_t used = used_by(usage.volumes, volume.name());
    if (const std::uint64_t limit = limit_of_volume(volume); limit > 0 && used > limit) {
      return "Usage of EmptyDir volume \"" + volume.name() + "\" exceeds the limit \"" +
             volume.empty_dir().size_limit().as_string() + "\". ";
    }
  }
  if (const auto limit = limit_of_pod(pod);
      limit && std::cmp_greater(usage.total(), limit->value())) {
    return "Pod ephemeral local storage usage exceeds the total limit of containers " +
           limit->to_string() + ". ";
  }
  for (const corev1::Container container : pod.spec().containers()) {
    const api::Value& quantity = container.resources().limits()["ephemeral-storage"];
    const std::uint64_t limit = quantity_bytes(quantity);
    if (limit > 0 && used_by(usage.containers, container.name()) > limit) {
      return "Container " + container.name() + " exceeded its local ephemeral storage limit \"" +
             quantity.as_string() + "\". ";
    }
  }
  return "";
}

}  // namespace skiff::kubelet
