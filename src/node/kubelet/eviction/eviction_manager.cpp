#include "eviction/eviction_manager.hpp"

#include <fmt/format.h>

#include <filesystem>

#include "common/operation_metrics.hpp"
#include "common/pod.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/node/kubelet/pod_images.hpp"
#include "skiff/node/kubelet/pod_logs.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::kubelet {
namespace {

constexpr Duration kInterval = 10s;
constexpr Duration kPressureTransitionPeriod = 5min;  // before a pressure condition clears
constexpr Duration kEvictionTimeout = 30s;            // for an evicted pod to be gone
constexpr Duration kImageMinimumGcAge = 2min;         // a new image is about to be used
constexpr Duration kImageCheckPeriod = 5min;
constexpr Duration kScanTimeout = 5s;

constexpr const char* kSparedPods =
    "the disk is low on space or inodes, and no pod is evicted: the pods hold too little of it, "
    "and "
    "the cluster has no other node";

std::uint64_t used_percent(const DiskUsage& disk) {
  return disk.capacity == 0 ? 0 : 100 - disk.available * 100 / disk.capacity;
}

}  // namespace

Result<void> EvictionManager::load_thresholds() {
  SKIFF_TRY(hard_, parse_thresholds(options_.eviction_hard));
  SKIFF_TRY(soft_, parse_thresholds(options_.eviction_soft));
  const auto of_node = std::ranges::find(hard_, "memory.available", &Threshold::signal);
  if (of_node != hard_.end()) {
    hard_.push_back(
        {"allocatableMemory.available", of_node->text, of_node->fraction, of_node->quantity});
  }
  return {};
}

Task<void> EvictionManager::run(TaskGroup* group) {
  for (;;) {
    // Deleted volumes are kept only for undo, so they go first. That can take minutes, and only
    // evictions for disk space wait for it.
    checking_disks_ = true;
    group->spawn("disk check", check_disks());
    while (checking_disks_) {
      co_await race(wait_for_disk_check(), env_.clock->sleep_for(kScanTimeout));
      if (checking_disks_) co_await synchronize();
    }
    if (!co_await synchronize()) co_await env_.clock->sleep_for(kInterval);
  }
}

Task<void> EvictionManager::wait_for_disk_check() {
  while (checking_disks_) co_await disks_checked_.wait();
}

Task<Signals> EvictionManager::read_signals() {
  Signals signals = co_await measure_signals(env_, &options_, &runtime_);
  if (pods_memory_limit_ <= 0) co_return signals;
  signals.pods_memory_limit = static_cast<std::uint64_t>(pods_memory_limit_);
  std::vector<std::string> sandboxes;
  for (const auto& worker : workers_()) sandboxes.push_back(worker->sandbox());
  const auto pods =
      co_await runtime_.sandbox_stats(std::move(sandboxes), runtime::StatsDetail::cpu_and_memory);
  for (const Result<runtime::Usage>& usage : pods) {
    if (usage) signals.pods_memory_used += usage->memory_working_set;
  }
  co_return signals;
}

std::vector<ThresholdBreach> EvictionManager::all_breaches(const Signals& signals) const {
  std::vector<ThresholdBreach> out = thresholds_met(hard_, signals);
  for (const ThresholdBreach& soft : thresholds_met(soft_, signals)) out.push_back(soft);
  return out;
}

bool EvictionManager::is_nearly_full(const DiskUsage& disk) const {
  return !all_breaches(Signals{NodeUsage(), disk}).empty();
}

bool EvictionManager::needs_collection(const DiskUsage& disk) const {
  return options_.image_gc_high < 100 &&
         std::cmp_greater_equal(used_percent(disk), options_.image_gc_high);
}

Task<Result<DiskUsage>> EvictionManager::free_volume_disk(std::string directory) {
  const auto measure = [directory]() -> Result<DiskUsage> { return read_disk_usage(directory); };
  for (;;) {
    SKIFF_CO_TRY(const DiskUsage disk,
                 co_await volume_disks_.run(directory, kScanTimeout, measure));
    if (!needs_collection(disk) && !is_nearly_full(disk)) co_return disk;
    if (!co_await local_volumes_.purge_oldest(directory)) co_return disk;
  }
}

Task<void> EvictionManager::check_disks() {
  const Signals signals = co_await measure_signals(env_, &options_, &runtime_);
  std::vector<std::string> problems;
  const auto report_if_full = [&](const std::string& contents, const DiskUsage& disk) {
    // The node's own disk is reported as DiskPressure.
    if (disk.device == signals.disk.device || !is_nearly_full(disk)) return false;
    problems.push_back(fmt::format("the disk of {} is low on space or inodes", contents));
    return true;
  };
  for (const std::string& directory : options_.storage_dirs()) {
    // An idle node starts no thread for this.
    if (options_.upstream_cluster || !local_volumes_.may_have_data(directory)) continue;
    const Result<DiskUsage> disk = co_await free_volume_disk(directory);
    if (disk) {
      report_if_full("the volumes in " + directory, *disk);
    } else {
      problems.push_back(fmt::format("the disk of the volumes in {} does not respond", directory));
    }
  }
  report_if_full("the images", signals.image_disk);
  if (signals.layer_disk.device != signals.image_disk.device)
    report_if_full("the containers in " + options_.layer_dir, signals.layer_disk);
  if (report_if_full("the logs in " + options_.log_dir, signals.log_disk)) {
    co_await env_.blocking->run([&o = options_] { remove_rotated_logs(o.root_dir, o.log_dir); });
  }
  checking_disks_ = false;
  disks_checked_.notify_all();
  const std::string before = std::exchange(disk_problems_, join(problems, "; "));
  if (problems.empty() || disk_problems_ == before) co_return;
  log::warn("kubelet", disk_problems_);
  node_.event("Warning", "DiskProblem", disk_problems_);
}

Task<Signals> EvictionManager::collect_garbage() {
  Signals signals = co_await read_signals();
  if (needs_collection(signals.image_disk) && images_.store() != nullptr) {
    co_await images_.store()->remove_compressed();
    signals = co_await read_signals();
  }
  if (env_.clock->now() < next_image_check_) co_return signals;
  next_image_check_ = env_.clock->now() + kImageCheckPeriod;
  const DiskUsage disk = signals.image_disk;
  const std::uint64_t target =
      disk.capacity / 100 * static_cast<std::uint64_t>(100 - options_.image_gc_low);
  const std::uint64_t wanted =
      needs_collection(disk) ? target - std::min(target, disk.available) : 0;
  // As upstream, where their containers remain: a CronJob keeps its image between its runs.
  const std::uint64_t freed = co_await free_images(wanted, finished_pods_());
  const bool failed_before = std::exchange(image_check_failed_, freed < wanted);
  if (image_check_failed_) {
    const std::string message = fmt::format(
        "The image filesystem is {}% full, and removing unused images freed only {} of {} bytes",
        used_percent(disk), freed, wanted);
    node_.event("Warning", "FreeDiskSpaceFailed", message);
    if (failed_before) node_.event("Warning", "ImageGCFailed", message);
  }
  co_return co_await read_signals();
}

Task<bool> EvictionManager::synchronize() {
  const auto deferred = [busy = checking_disks_](const ThresholdBreach& b) {
    return busy && b.device;
  };
  auto measure = checking_disks_ ? read_signals() : collect_garbage();
  const Signals signals = co_await std::move(measure);
  std::vector<ThresholdBreach> all = all_breaches(signals);
  std::erase_if(all,
                [&](const auto& b) { return deferred(b) && !pressures_.contains(b.condition); });
  co_await report_conditions(all);
  if (std::ranges::none_of(all, [](const auto& b) { return b.device.has_value(); }))
    spares_pods_ = false;
  co_await report_read_only_disk(signals);
  std::vector<std::pair<ThresholdBreach, Duration>> due;  // with the grace period of pods
  for (const ThresholdBreach& hard : thresholds_met(hard_, signals)) due.emplace_back(hard, 0s);
  for (const ThresholdBreach& soft : past_grace_period(thresholds_met(soft_, signals))) {
    due.emplace_back(soft, options_.eviction_max_grace);
  }
  std::erase_if(due, [&](const auto& one) { return deferred(one.first); });
  co_await share_state_space();
  // A pod that exceeds its own limit may be the cause of the pressure.
  const bool over_limit = co_await enforce_storage_limits();
  if (over_limit || due.empty()) co_return false;
  // An eviction frees nothing on a disk that holds only images.
  const auto eviction_helps = [&](const ThresholdBreach& b) {
    return !b.device || b.is_on(signals.disk) || b.is_on(signals.layer_disk);
  };
  const auto [breach, grace] = *std::ranges::min_element(due, {}, [&](const auto& one) {
    return std::pair(one.first.resource != "memory", !eviction_helps(one.first));
  });
  node_.event("Warning", "EvictionThresholdMet", "Attempting to reclaim " + breach.resource);
  const bool images = std::ranges::any_of(
      due, [&](const auto& one) { return one.first.is_on(signals.image_disk); });
  if (breach.device && (images || breach.is_on(signals.layer_disk))) {
    const bool relieved = co_await reclaim_disk(images ? UINT64_MAX : 0);
    if (relieved || !eviction_helps(breach)) co_return false;
  }
  const bool evicted = co_await evict_one(breach, signals, grace);
  // File systems and CRI runtimes may free the space only some time after a removal.
  co_return evicted && !breach.device;
}

Task<bool> EvictionManager::reclaim_disk(std::uint64_t image_bytes) {
  PodWorkers workers = workers_();
  std::erase_if(workers, [](const auto& w) { return w->releasing(); });  // may be stuck
  for (const auto& worker : workers) worker->discard_containers();
  co_await wait_released(env_.clock, workers, kEvictionTimeout);
  std::set<std::string> finished;
  for (const PodPtr& pod : finished_pods_()) finished.insert(pod->uid());
  co_await env_.blocking->run([&root = options_.root_dir, &finished] {
    remove_pod_logs(root, [&](const std::string& uid) { return finished.contains(uid); });
  });
  if (image_bytes > 0 && images_.store() != nullptr) co_await images_.store()->remove_compressed();
  co_await free_images(image_bytes);
  const Signals signals = co_await read_signals();
  co_return all_breaches(signals).empty();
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

Task<bool> EvictionManager::enforce_storage_limits() {
  const PodWorkers workers = workers_();
  bool evicted = false;
  for (const auto& worker : workers) {
    const PodPtr pod = worker->pod();
    if (!worker->active() || is_critical_pod(*pod) || !has_storage_limits(*pod)) continue;
    // A scan that takes longer is used by the next check.
    PodStorageUsage usage = co_await directory_usage(pod, kScanTimeout);
    co_await add_writable_layers(worker->sandbox(), &usage);
    std::string message = storage_eviction_message(*pod, usage);
    if (message.empty()) continue;
    // The pod's own fault is not a disruption.
    worker->fail({"Evicted", std::move(message), false}, 0s);
    evicted = true;
  }
  co_return evicted;
}

Task<void> EvictionManager::share_state_space() {
  runtime::StateAccount& account = runtime_.state_account();
  const auto is_waiting = [&](const auto& w) { return account.refused(w->pod()->uid()) > 0; };
  if (std::ranges::none_of(workers_(), is_waiting)) co_return;
  // The directory of the volumes exists only once a pod has had one.
  const std::string directory =
      options_.memory_dir.empty()
          ? options_.root_dir
          : std::filesystem::path(options_.memory_dir).parent_path().string();
  const std::uint64_t used = account.total();
  const Result<std::int64_t> available =
      co_await env_.blocking->run([&] { return runtime::available_state_space(directory, used); });
  // A pod that has been removed meanwhile would count neither as free space nor as a holder.
  if (!available || account.total() < used) co_return;
  const PodWorkers workers = workers_();
  std::vector<StateHolder> holders;
  for (const auto& worker : workers) {
    const std::string uid = worker->pod()->uid();
    holders.push_back({worker->pod(), account.held(uid), account.refused(uid),
                       account.promised(uid), worker->active()});
  }
  const auto plan = state_space_.plan(holders, *available, env_.clock->now());
  if (!plan) co_return;
  account.promise(holders[plan->waiting].pod->uid());
  PodWorkers evicted;
  for (const std::size_t i : plan->evicted) {
    evicted.push_back(workers[i]);
    workers[i]->evict(fmt::format(
        "The node was low on space in /run, and a namespace that holds less needed some. This "
        "pod's environments and its secret, projected and downwardAPI volumes took {}Ki.",
        holders[i].held >> 10U));
  }
  co_await wait_released(env_.clock, evicted, kEvictionTimeout);
  workers[plan->waiting]->request_sync();
}

Task<void> EvictionManager::report_conditions(const std::vector<ThresholdBreach>& found) {
  const TimePoint now = env_.clock->now();
  for (const ThresholdBreach& s : found) under_pressure_[s.condition] = now;
  std::erase_if(under_pressure_,
                [&](const auto& c) { return now - c.second >= kPressureTransitionPeriod; });
  PressureSet conditions;
  for (const auto& [condition, when] : under_pressure_) conditions.insert(condition);
  if (conditions == pressures_) co_return;
  pressures_ = std::move(conditions);
  co_await node_.try_report();
}

Task<void> EvictionManager::report_read_only_disk(Signals signals) {
  std::string directory;
  if (signals.log_disk.read_only) directory = options_.log_dir;
  // A CRI runtime may have another view of its directory.
  if (signals.layer_disk.read_only && images_.store() != nullptr) directory = options_.layer_dir;
  if (signals.disk.read_only) directory = options_.root_dir;
  const std::string problem =
      directory.empty() ? "" : fmt::format("the disk of {} is read-only", directory);
  if (node_.exchange_disk_failure(problem) == problem) co_return;
  if (!problem.empty()) log::error("kubelet", problem);
  co_await node_.try_report();
}

Task<PodStorageUsage> EvictionManager::directory_usage(PodPtr pod, Duration timeout) {
  const Result<PodStorageUsage> usage = co_await scan_pod_storage(calls_, options_, pod, timeout);
  co_return usage ? *usage : PodStorageUsage();
}

Task<void> EvictionManager::add_writable_layers(std::string sandbox, PodStorageUsage* usage) {
  if (sandbox.empty()) co_return;
  const Result<runtime::SandboxDiskUsage> in_runtime = co_await runtime_.disk_usage(sandbox);
  if (!in_runtime) co_return;
  usage->pod_files += in_runtime->shared_files;
  for (const auto& [name, layer] : in_runtime->containers) {
    usage->containers[name].bytes += layer.bytes;
    usage->inodes += layer.files;
  }
}

Task<Candidate> EvictionManager::measure_candidate(std::shared_ptr<PodWorker> worker,
                                                   ThresholdBreach breach, Signals signals) {
  Candidate out{worker->pod()};
  if (!breach.device) {
    // The pod's cgroup also has what ended containers have left in memory-backed volumes.
    const auto pods = co_await runtime_.sandbox_stats(std::vector(1, worker->sandbox()),
                                                      runtime::StatsDetail::processes);
    const Result<runtime::Usage>& stats = pods.front();
    if (stats) out.usage = breach.resource == "pids" ? stats->threads : stats->memory_working_set;
    co_return out;
  }
  PodStorageUsage usage;
  // No limit: the largest pod must not be overlooked, and the scan enters no other file system.
  if (breach.is_on(signals.disk))
    usage = co_await directory_usage(out.pod, IsolatedCalls::kNoLimit);
  if (!breach.is_on(signals.log_disk)) usage.containers.clear();
  if (breach.is_on(signals.layer_disk)) co_await add_writable_layers(worker->sandbox(), &usage);
  if (breach.resource == "inodes") co_return Candidate{out.pod, usage.inodes};
  out.usage = usage.total();
  for (const auto& [name, used] : usage.containers) out.containers[name] = used.bytes;
  co_return out;
}

std::string EvictionManager::disk_problems() const {
  if (!spares_pods_) return disk_problems_;
  return disk_problems_.empty() ? kSparedPods : fmt::format("{}; {}", kSparedPods, disk_problems_);
}

void EvictionManager::keep_large_pods(const ThresholdBreach& breach, PodWorkers& workers,
                                      std::vector<Candidate>& candidates) {
  const std::optional<std::uint64_t> least = usage_worth_evicting(candidates, breach);
  for (std::size_t i = candidates.size(); i-- > 0;) {
    if (least && candidates[i].usage >= *least) continue;
    workers.erase(workers.begin() + static_cast<std::ptrdiff_t>(i));
    candidates.erase(candidates.begin() + static_cast<std::ptrdiff_t>(i));
  }
  if (std::exchange(spares_pods_, !least) || least) return;
  log::warn("kubelet", kSparedPods);
  node_.event("Warning", "DiskProblem", kSparedPods);
}

// Waits until the pod's resources are reclaimed, so that the next measurement shows the effect.
Task<bool> EvictionManager::evict_one(ThresholdBreach breach, Signals signals, Duration grace) {
  PodWorkers workers = workers_();
  std::erase_if(workers, [](const auto& w) { return !w->active() || is_critical_pod(*w->pod()); });
  if (workers.empty()) co_return false;
  std::vector<Candidate> candidates;
  for (const auto& worker : workers)
    candidates.push_back(co_await measure_candidate(worker, breach, signals));
  if (breach.device && is_only_node()) keep_large_pods(breach, workers, candidates);
  if (workers.empty()) co_return false;
  const std::size_t index = choose_pod_to_evict(candidates, breach.resource);
  const std::shared_ptr<PodWorker> chosen = workers[index];
  if (breach.resource == "memory" && chosen->has_running_containers()) {
    const auto stats = co_await runtime_.container_stats(
        chosen->sandbox(), runtime::StatsDetail::cpu_and_memory, runtime::LayerSizes::omitted);
    if (stats) {
      for (const auto& c : *stats)
        candidates[index].containers[c.name] = c.usage.memory_working_set;
    }
  }
  count_eviction(env_, breach.signal);
  chosen->evict(pressure_eviction_message(breach, candidates[index]), grace);
  co_await wait_released(env_.clock, PodWorkers(1, chosen), grace + kEvictionTimeout);
  co_await env_.clock->sleep_for(1s);  // the kernel's counters lag
  co_return true;
}

Task<std::uint64_t> EvictionManager::free_images(std::uint64_t wanted,
                                                 std::vector<PodPtr> also_used_by) {
  std::uint64_t freed = 0;
  const auto images = co_await images_.list();
  if (!images) co_return freed;
  const TimePoint now = env_.clock->now();
  std::set<std::string> in_use;
  if (wanted > 0) {
    in_use = co_await env_.blocking->run([this] { return images_of_pods(options_.root_dir); });
  }
  for (const runtime::ContainerStatus& c : runtime_.list_containers()) {
    in_use.insert(c.config.image_id);
    in_use.insert(c.config.volume_images.begin(), c.config.volume_images.end());
  }
  for (const PodPtr& pod : also_used_by) {
    for (const auto list : container_status_lists(pod->status())) {
      for (const auto container : list) in_use.insert(container.image_id());  // or a digest
    }
  }
  const auto is_used = [&](const std::string& name) { return in_use.contains(name); };
  const auto known = std::exchange(image_records_, {});
  std::multimap<std::pair<TimePoint, TimePoint>, runtime::Image> unused;
  for (const runtime::Image& image : *images) {
    ImageRecord& record = image_records_[image.id];
    record = known.contains(image.id) ? known.at(image.id) : ImageRecord{now};
    if (is_used(image.id) || std::ranges::any_of(image.digests, is_used)) record.last_used = now;
    if (record.last_used == now || now - record.first_seen < kImageMinimumGcAge) continue;
    // Keep imported images, which cannot be pulled again, for as long as they have a name.
    if (image.pinned ||
        !(runtime::is_pulled(image) || (image.replaced && !options_.shares_imported_images)))
      continue;
    unused.emplace(std::pair(record.last_used, record.first_seen), image);
  }
  for (const auto& [when, image] : unused) {
    if (freed >= wanted) break;
    const std::string id = image.id;
    if (!co_await images_.remove(id)) continue;  // the image is in use again
    image_records_.erase(id);
    freed += image.size;
    log::info("kubelet", "removed image to free disk space",
              {{"image", image.tags.empty() ? id : image.tags.front()}, {"bytes", image.size}});
  }
  co_return freed;
}

}  // namespace skiff::kubelet
