#include "eviction/eviction_manager.hpp"

#include <fmt/format.h>

#include "common/operation_metrics.hpp"
#include "common/pod.hpp"
#include "eviction/storage_limits.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/node/runtime/image_origin.hpp"
#include "spec/container_config.hpp"
#include "spec/resources.hpp"
#include "volumes/layout.hpp"
#include "volumes/mount_points.hpp"

namespace skiff::kubelet {
namespace {

constexpr Duration kInterval = 10s;
constexpr Duration kPressureTransitionPeriod = 5min;  // before a pressure condition clears
constexpr Duration kEvictionTimeout = 30s;            // for an evicted pod to be gone
constexpr Duration kImageMinimumGcAge = 2min;         // a recently used image may be needed again
constexpr Duration kScanTimeout = 5s;

std::uint64_t used_percent(const DiskUsage& disk) {
  return disk.capacity == 0 ? 0 : 100 - disk.available * 100 / disk.capacity;
}

std::string empty_dirs_of(const Options& options, corev1::Pod pod) {
  return volume_directory(options.root_dir, pod.uid(), VolumeType::empty_dir);
}
std::string pod_log_directory(const Options& options, corev1::Pod pod) {
  return options.log_dir + "/" + log_directory_name(pod) + "/";
}
std::string directory_of(const Options& options, corev1::Pod pod) {
  return options.root_dir + "/pods/" + pod.uid();
}

// The files in the pod's directory that are mounted into its containers, other than volumes.
std::uint64_t pod_file_bytes(const std::string& directory) {
  return sys::file_usage(directory + "/etc-hosts") +
         sys::tree_usage(directory + "/containers").bytes;
}

PodStorageUsage measure_pod_storage(corev1::Pod pod, const std::string& directory,
                                    const std::string& volumes, const std::string& logs) {
  PodStorageUsage usage;
  const auto spec = pod.spec();
  for (const corev1::Volume volume : spec.volumes()) {
    const std::string path = volumes + volume.name();
    // What is mounted there is not on this disk: memory, or a container's own file system.
    if (!volume.has_empty_dir() || is_mounted(path)) continue;
    usage.volumes[volume.name()] = sys::tree_usage(path).bytes;
  }
  for (const auto containers : api::container_lists(spec)) {
    for (const corev1::Container container : containers) {
      usage.containers[container.name()] = sys::tree_usage(logs + container.name()).bytes;
    }
  }
  usage.pod_files = pod_file_bytes(directory);
  return usage;
}

}  // namespace

EvictionManager::EvictionManager(Env env, const Options& options, runtime::Runtime& runtime,
                                 runtime::ImageService& images, LocalVolumes& local_volumes,
                                 NodeReporter& node, PressureSet& pressures, Workers workers)
    : env_(env),
      options_(options),
      runtime_(runtime),
      images_(images),
      local_volumes_(local_volumes),
      node_(node),
      pressures_(pressures),
      workers_(std::move(workers)) {}

Result<void> EvictionManager::load_thresholds() {
  SKIFF_TRY(hard_, parse_thresholds(options_.eviction_hard));
  SKIFF_TRY(soft_, parse_thresholds(options_.eviction_soft));
  return {};
}

Task<void> EvictionManager::run() {
  for (;;) {
    co_await synchronize();
    co_await env_.clock->sleep_for(kInterval);
  }
}

Task<Signals> EvictionManager::read_signals() {
  co_return co_await env_.blocking->run(
      [root = options_.root_dir, images = runtime_.info().image_directory] {
        return measure_signals(root, images);
      });
}

Task<void> EvictionManager::synchronize() {
  record_used_images();
  Signals signals = co_await read_signals();
  const auto over_high_threshold = [&] {
    return used_percent(signals.image_disk()) > static_cast<std::uint64_t>(options_.image_gc_high);
  };
  // Deleted volumes are kept only for undo, so they are purged before anything else.
  const auto low_on_disk = [&] {
    const auto is_pod_disk_breach = [](const ThresholdBreach& b) { return b.on_pod_disk; };
    return (over_high_threshold() && !signals.separate_image_disk) ||
           std::ranges::any_of(thresholds_met(hard_, signals), is_pod_disk_breach) ||
           std::ranges::any_of(thresholds_met(soft_, signals), is_pod_disk_breach);
  };
  while (low_on_disk()) {
    const bool purged = co_await local_volumes_.purge_oldest();
    if (!purged) break;
    signals = co_await read_signals();
  }
  if (over_high_threshold()) {
    if (runtime::ImageStore* store = images_.store()) co_await store->remove_compressed();
    signals = co_await read_signals();
    if (over_high_threshold()) co_await garbage_collect_images(signals.image_disk());
    signals = co_await read_signals();
  }
  const std::vector<ThresholdBreach> hard = thresholds_met(hard_, signals);
  const std::vector<ThresholdBreach> soft = thresholds_met(soft_, signals);
  std::vector<ThresholdBreach> all = hard;
  all.insert(all.end(), soft.begin(), soft.end());
  co_await report_conditions(all);
  const std::vector<ThresholdBreach> due = past_grace_period(soft);
  // Evict one pod and wait until its resources are reclaimed before choosing the next.
  if (!hard.empty()) {
    co_await evict_one(hard.front(), Duration(0));
  } else if (!due.empty()) {
    co_await evict_one(due.front(), options_.eviction_max_grace);
  }
  co_await enforce_storage_limits();
}

std::vector<ThresholdBreach> EvictionManager::past_grace_period(
    const std::vector<ThresholdBreach>& soft) {
  const TimePoint now = env_.clock->now();
  std::map<std::string, TimePoint> crossed;
  std::vector<ThresholdBreach> out;
  for (const ThresholdBreach& s : soft) {
    const auto before = soft_met_since_.find(s.signal);
    const TimePoint since = before == soft_met_since_.end() ? now : before->second;
    crossed[s.signal] = since;
    const auto grace = options_.eviction_soft_grace.find(s.signal);
    if (grace != options_.eviction_soft_grace.end() && now - since >= grace->second) {
      out.push_back(s);
    }
  }
  soft_met_since_ = std::move(crossed);
  return out;
}

Task<void> EvictionManager::enforce_storage_limits() {
  const auto workers = workers_();
  for (const auto& worker : workers) {
    const PodPtr pod = worker->pod();
    if (!worker->has_running_containers() || !has_storage_limits(*pod)) continue;
    if (is_static_uid(pod->uid()) || pod->spec().priority() >= kSystemCriticalPriority) continue;
    auto measure = [pod, volumes = empty_dirs_of(options_, *pod),
                    logs = pod_log_directory(options_, *pod),
                    directory = directory_of(options_, *pod)]() -> Result<PodStorageUsage> {
      return measure_pod_storage(*pod, directory, volumes, logs);
    };
    // A scan that takes longer is used by the next check.
    const Result<PodStorageUsage> measured =
        co_await calls_.run("limits " + pod->uid(), kScanTimeout, std::move(measure));
    PodStorageUsage usage = measured ? *measured : PodStorageUsage();
    const std::string sandbox = worker->sandbox();
    const Result<runtime::SandboxDiskUsage> in_runtime = co_await runtime_.disk_usage(sandbox);
    if (in_runtime) {
      for (const auto& [name, bytes] : in_runtime->containers) usage.containers[name] += bytes;
      usage.pod_files += in_runtime->shared_files;
    }
    std::string reason = storage_eviction_message(*pod, usage);
    if (!reason.empty()) worker->evict_for_limit(std::move(reason));
  }
}

Task<void> EvictionManager::report_conditions(const std::vector<ThresholdBreach>& found) {
  const TimePoint now = env_.clock->now();
  for (const ThresholdBreach& s : found) under_pressure_[s.condition] = now;
  std::erase_if(under_pressure_,
                [&](const auto& c) { return now - c.second > kPressureTransitionPeriod; });
  PressureSet conditions;
  for (const auto& [condition, when] : under_pressure_) conditions.insert(condition);
  if (conditions == pressures_) co_return;
  pressures_ = std::move(conditions);
  co_await node_.try_report();
}

// Measures a pod's disk usage outside its containers' writable layers.
Task<sys::TreeUsage> EvictionManager::directory_usage(PodPtr pod) {
  auto measure = [volumes = empty_dirs_of(options_, *pod), logs = pod_log_directory(options_, *pod),
                  directory = directory_of(options_, *pod)]() -> Result<sys::TreeUsage> {
    const sys::TreeUsage a = sys::tree_usage(volumes);
    const sys::TreeUsage b = sys::tree_usage(logs);
    return sys::TreeUsage{a.bytes + b.bytes + pod_file_bytes(directory), a.files + b.files};
  };
  // No limit: the largest pod must not be overlooked, and the scan enters no other file system.
  const Result<sys::TreeUsage> usage =
      co_await calls_.run("usage " + pod->uid(), IsolatedCalls::kNoLimit, std::move(measure));
  co_return usage ? *usage : sys::TreeUsage();
}

Task<bool> EvictionManager::evict_one(ThresholdBreach breach, Duration grace) {
  const bool memory = breach.resource == "memory";
  const auto usages = co_await runtime_.container_stats("");
  const auto workers = workers_();
  std::vector<Candidate> candidates;
  for (const auto& worker : workers) {
    const PodPtr pod = worker->pod();
    if (!worker->has_running_containers() || pod->spec().priority() >= kSystemCriticalPriority)
      continue;
    if (is_static_uid(pod->uid())) continue;  // nothing would replace it
    Candidate c;
    c.uid = pod->uid();
    c.priority = pod->spec().priority();
    if (memory) c.request = static_cast<std::uint64_t>(requests_of(*pod).memory_bytes);
    for (const runtime::ContainerUsage& u :
         usages ? *usages : std::vector<runtime::ContainerUsage>()) {
      if (u.sandbox_id != worker->sandbox()) continue;
      if (memory) c.usage += u.usage.memory_working_set;
      if (breach.resource == "pids") c.usage += u.usage.processes;
    }
    if (breach.on_pod_disk) {
      const sys::TreeUsage directories = co_await directory_usage(pod);
      c.usage += breach.resource == "inodes" ? directories.files : directories.bytes;
    }
    if (breach.on_image_disk) {
      const std::string sandbox = worker->sandbox();
      const Result<runtime::SandboxDiskUsage> in_runtime = co_await runtime_.disk_usage(sandbox);
      if (in_runtime) {
        std::uint64_t bytes = in_runtime->shared_files;
        for (const auto& [name, layer] : in_runtime->containers) bytes += layer;
        // Inodes are not counted there, so estimate one inode per block.
        c.usage += breach.resource == "inodes" ? bytes / 4096 : bytes;
      }
    }
    candidates.push_back(std::move(c));
  }
  const std::size_t chosen = choose_pod_to_evict(candidates);
  if (chosen == candidates.size()) co_return false;
  const Candidate& pod = candidates[chosen];
  std::string message =
      fmt::format("The node was low on resource: {}. Threshold quantity: {}, available: {}. ",
                  breach.resource, breach.threshold, breach.available);
  if (pod.usage > pod.request) {
    message += fmt::format("It was using {}, request is {}. ", pod.usage, pod.request);
  }
  for (const auto& worker : workers) {
    if (worker->pod()->uid() != pod.uid) continue;
    count_eviction(env_, breach.signal);
    worker->evict(message, grace);
    const TimePoint deadline = env_.clock->now() + grace + kEvictionTimeout;
    while (worker->has_running_containers() && env_.clock->now() < deadline)
      co_await env_.clock->sleep_for(1s);
  }
  co_return true;
}

void EvictionManager::record_used_images() {
  const TimePoint now = env_.clock->now();
  for (const runtime::ContainerStatus& c : runtime_.list_containers()) {
    image_last_used_[c.config.image_id] = now;
    for (const std::string& id : c.config.volume_images) image_last_used_[id] = now;
  }
}

Task<void> EvictionManager::garbage_collect_images(DiskUsage disk) {
  const auto images = co_await images_.list();
  if (!images) co_return;
  const TimePoint now = env_.clock->now();
  // Containers on the other nodes of a local cluster may use this node's imported images.
  const bool shares_imports = options_.node_labels.contains(wellknown::kLocalCluster);
  std::multimap<TimePoint, runtime::Image> unused;  // oldest use first
  for (const runtime::Image& image : *images) {
    // Keep imported images, which cannot be pulled again, for as long as they have a name.
    if (image.pinned || !(runtime::is_pulled(image) || (image.replaced && !shares_imports)))
      continue;
    const auto [last, inserted] = image_last_used_.try_emplace(image.id, now);
    if (now - last->second >= kImageMinimumGcAge) unused.emplace(last->second, image);
  }
  const std::uint64_t target =
      disk.capacity / 100 * static_cast<std::uint64_t>(100 - options_.image_gc_low);
  std::uint64_t available = disk.available;
  for (const auto& [when, image] : unused) {
    if (available >= target) break;
    const std::string id = image.id;
    const Result<void> removed = co_await images_.remove(id);
    if (!removed) continue;  // the image is in use again
    image_last_used_.erase(id);
    available += image.size;
    log::info("kubelet", "removed image to free disk space",
              {{"image", image.tags.empty() ? id : image.tags.front()}, {"bytes", image.size}});
  }
}

}  // namespace skiff::kubelet
