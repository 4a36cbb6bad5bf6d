#include "pod/container_records.hpp"

#include <filesystem>

#include "common/operation_metrics.hpp"
#include "pod/container_files.hpp"
#include "pod/log_files.hpp"
#include "pod/log_reader.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/record.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/node/kubelet/checkpoints.hpp"
#include "skiff/node/kubelet/pod_images.hpp"
#include "spec/container_config.hpp"

namespace skiff::kubelet {
namespace {

constexpr const char* kCheckpointFile = "/container-statuses.json";
// Its members beside those of a pod's status.
constexpr const char* kRestartsKey = "restarts";  // "unhealthy" or "replaced", by instance ID
constexpr const char* kAllocationKey = "allocation";
constexpr const char* kVolumeImagesKey = "volumeImages";

// Orders the statuses of one container by age.
auto progress_of(corev1::ContainerStatus status) {
  return std::tuple(status.restart_count(), !status.container_id().empty(),
                    !status.state().running().is_set());
}

// Keeps the newer of the reported and the saved status of each container.
void merge_saved(api::ListEditor<corev1::ContainerStatus> reported,
                 api::ListView<corev1::ContainerStatus> saved) {
  const api::ByName by_name(saved);
  std::set<std::string> known;
  for (const auto status : reported.items()) {
    known.insert(status.view().name());
    const auto local = by_name[status.view().name()];
    if (local.is_set() && progress_of(status.view()) <= progress_of(local))
      status.json() = local.json();
  }
  for (const auto local : saved) {
    if (known.insert(local.name()).second) reported.add(local);
  }
}

Result<void> write_checkpoint(const std::string& directory, const std::string& json, bool durable) {
  std::error_code ec;
  std::filesystem::create_directories(directory, ec);
  files::AtomicFile file(directory + kCheckpointFile);
  SKIFF_CHECK(file.open());
  SKIFF_CHECK(file.write(json));
  if (durable) SKIFF_CHECK(file.sync());
  return file.commit();
}

// The termination message that the API already shows for this instance.
std::string reported_message(corev1::Pod pod, const runtime::ContainerStatus& instance) {
  for (const auto list : container_status_lists(pod.status())) {
    const auto status = find_named(list, instance.config.name);
    for (const auto state : {status.state().terminated(), status.last_state().terminated()}) {
      if (runtime_container_id(state.container_id()) == instance.id) return state.message();
    }
  }
  return "";
}

}  // namespace

std::set<std::string> images_of_pods(const std::string& root_dir) {
  std::set<std::string> out;
  for (const std::string& uid : files::list_or_empty(root_dir + "/pods")) {
    const Result<Value> checkpoint =
        api::read_json_file(fmt::format("{}/pods/{}{}", root_dir, uid, kCheckpointFile));
    if (!checkpoint) continue;  // no container has started, or the pod has ended
    for (const auto list : container_status_lists(corev1::PodStatus(*checkpoint))) {
      for (const auto container : list) out.insert(container.image_id());
    }
    for (const auto& volume : (*checkpoint)[kVolumeImagesKey].members())
      out.insert(volume.value.as_string());
  }
  return out;
}

std::optional<runtime::ContainerStatus> ContainerRecords::status_of(const std::string& id) const {
  if (const auto it = restored_.find(id); it != restored_.end()) return it->second;
  auto status = ctx_.runtime.container_status(id);
  if (!status) return std::nullopt;
  return std::move(*status);
}

std::optional<runtime::ContainerStatus> ContainerRecords::instance(const std::string& name,
                                                                   std::size_t age) const {
  const auto it = instances_.find(name);
  if (it == instances_.end() || it->second.size() <= age) return std::nullopt;
  return status_of(it->second[it->second.size() - 1 - age].id);
}

ContainerRecords::Statuses ContainerRecords::all_newest() const {
  Statuses out;
  for (const auto& [name, list] : instances_) {
    if (auto status = status_of(list.back().id)) out.emplace(name, std::move(*status));
  }
  return out;
}

ContainerRecords::Statuses ContainerRecords::running() const {
  Statuses out = all_newest();
  std::erase_if(out, [](const auto& entry) {
    return entry.second.state != runtime::ContainerState::running;
  });
  return out;
}

bool ContainerRecords::any_running() const {
  return std::ranges::any_of(instances_, [this](const auto& entry) {
    const auto status = status_of(entry.second.back().id);
    return status && status->state == runtime::ContainerState::running;
  });
}

std::vector<std::string> ContainerRecords::names() const {
  std::vector<std::string> out;
  for (const auto& [name, list] : instances_) out.push_back(name);
  return out;
}

void ContainerRecords::observe(const std::string& sandbox_id, Observed& observed) const {
  for (const auto& [name, list] : instances_) {
    auto status = status_of(list.back().id);
    if (!status) continue;
    const Restart restart = list.back().restart;
    if (restart == Restart::replaced && status->state != runtime::ContainerState::running) continue;
    if (!sandbox_id.empty() && status->sandbox_id != sandbox_id) {
      if (restart != Restart::by_policy ||
          runs_in_new_sandbox(*pod_, pod_.container(name), *status))
        continue;
      observed.from_old_sandbox.insert(name);
    }
    if (restart != Restart::by_policy) observed.must_restart.insert(name);
    observed.containers[name] = std::move(*status);
  }
}

void ContainerRecords::add_history(StatusInput& input) const {
  for (const auto& [name, list] : instances_) {
    auto before = input.observed.containers.contains(name) ? previous(name) : newest(name);
    if (before) input.previous[name] = std::move(*before);
    input.restarts[name] = list.back().attempt;
  }
  input.termination_messages = termination_messages_;
}

int ContainerRecords::next_attempt(const std::string& name) const {
  const auto it = instances_.find(name);
  return it == instances_.end() ? 0 : it->second.back().attempt + 1;
}

void ContainerRecords::add(const std::string& name, std::string id, int attempt) {
  std::vector<Instance>& list = instances_[name];
  const auto later = std::ranges::upper_bound(list, attempt, {}, &Instance::attempt);
  list.insert(later, Instance{std::move(id), attempt});
}

void ContainerRecords::mark(const std::string& name, Restart restart) {
  if (const auto it = instances_.find(name); it != instances_.end())
    it->second.back().restart = std::max(it->second.back().restart, restart);
}

bool ContainerRecords::is_marked(const std::string& name) const {
  return instances_.contains(name) && instances_.at(name).back().restart != Restart::by_policy;
}

std::string ContainerRecords::volume_image(const std::string& volume) const {
  return volume_images_[volume].as_string();
}

void ContainerRecords::set_volume_image(const std::string& volume, const std::string& id) {
  volume_images_.set(volume, id);
}

Task<void> ContainerRecords::prune(std::string name) {
  std::vector<Instance>& list = instances_.at(name);
  while (list.size() > 2) {
    const std::string id = list.front().id;
    termination_messages_.erase(id);
    list.erase(list.begin());
    const auto status = status_of(id);
    restored_.erase(id);
    // Fails for a restored instance. Any other that remains is removed with its sandbox.
    (void)co_await ctx_.runtime.remove_container(id);
    if (!status) continue;
    // A crash loop would otherwise leave two files for each restart.
    const std::string directory = pod_directory();
    co_await ctx_.env.blocking->run([&] {
      remove_container_log(ctx_.options, *status);
      remove_termination_message(directory, *status);
    });
  }
}

std::vector<std::string> ContainerRecords::unread_exits() const {
  std::vector<std::string> unread;
  for (const auto& [name, list] : instances_) {
    for (const Instance& instance : list) {
      if (termination_messages_.contains(instance.id)) continue;
      const auto status = status_of(instance.id);
      if (status && status->state == runtime::ContainerState::exited) unread.push_back(instance.id);
    }
  }
  return unread;
}

Task<void> ContainerRecords::read_termination_messages() {
  for (const std::string& id : unread_exits()) {
    const auto status = status_of(id);
    if (!status || termination_messages_.contains(id)) continue;
    const std::string& name = status->config.name;
    const corev1::Container container = pod_.container(name);
    const bool from_log =
        status->exit_code != 0 && container.termination_message_policy() ==
                                      corev1::TerminationMessagePolicy::kFallbackToLogsOnError;
    auto read = [directory = pod_directory(), exited = *status, from_log] {
      std::string text = read_termination_message(directory, exited);
      if (text.empty() && from_log) text = log_tail(exited.log_path, 80, 2048);
      return text;
    };
    const bool counts = container.is_set() && instances_.at(name).back().id == id;
    std::string text = co_await ctx_.env.blocking->run(std::move(read));
    // The file is deleted with the pod's directory, so keep the message already reported.
    if (text.empty()) text = reported_message(*pod_, *status);
    const bool is_first = termination_messages_.try_emplace(id, std::move(text)).second;
    if (is_first && counts) count_terminated_container(ctx_.env, *pod_, *status);
  }
}

Task<Value> ContainerRecords::restore() {
  const Result<Value> checkpoint = co_await ctx_.env.blocking->run(
      [path = pod_directory() + kCheckpointFile] { return api::read_json_file(path); });
  api::Document<corev1::Pod> pod(*pod_);
  if (checkpoint) {
    const corev1::PodStatus saved(*checkpoint);
    const auto status = pod.edit().status();
    merge_saved(status.init_container_statuses(), saved.init_container_statuses());
    merge_saved(status.container_statuses(), saved.container_statuses());
    merge_saved(status.ephemeral_container_statuses(), saved.ephemeral_container_statuses());
  } else if (checkpoint.error().code != Code::not_found) {
    pod_.log_warning("failed to read the container statuses of a pod", checkpoint.error());
  }
  const std::string logs = ctx_.options.log_dir + "/" + log_directory_name(*pod) + "/";
  for (const auto list : container_status_lists(pod->status())) {
    for (const auto reported : list) {
      const auto& name = reported.name();
      if (!pod_.container(name).is_set()) continue;
      for (runtime::ContainerStatus& lost : reported_instances(reported, ctx_.env.clock->wall())) {
        const std::vector<Instance>& known = instances_[name];
        const int attempt = static_cast<int>(lost.config.attempt);
        if (known.size() >= 2 || (!known.empty() && known.front().attempt <= attempt)) continue;
        lost.log_path = logs + container_log_name(name, attempt);
        add(name, lost.id, attempt);
        restored_[lost.id] = lost;
      }
    }
  }
  if (!checkpoint) co_return Value();
  if (const Value& images = (*checkpoint)[kVolumeImagesKey]; images.is_object())
    volume_images_ = images;
  for (const auto& [name, list] : instances_) {
    const auto& restart = (*checkpoint)[kRestartsKey][list.back().id].as_string();
    if (!restart.empty())
      mark(name, restart == "replaced" ? Restart::replaced : Restart::unhealthy);
  }
  co_return Value((*checkpoint)[kAllocationKey]);
}

Task<void> ContainerRecords::save() {
  Value restarts = Value::object();
  Allocation allocation = allocation_();
  std::string states = allocation.json.is_null() ? "" : api::to_json(allocation.json);
  // Of the containers, only whether one has completed is worth an fsync. Losing other changes
  // lowers a restart count.
  bool durable = allocation.durable;
  for (const auto& [name, status] : all_newest()) {
    const bool exited = status.state == runtime::ContainerState::exited;
    states += status.id + (exited ? "-" : "+");
    durable = durable || (exited && !runs_in_new_sandbox(*pod_, pod_.container(name), status));
    const Restart restart = instances_.at(name).back().restart;
    if (restart == Restart::by_policy) continue;
    const char* text = restart == Restart::replaced ? "replaced" : "unhealthy";
    restarts.set(status.id, text);
    states += text;
    durable = durable || after_exit(*pod_, pod_.container(name), 0) == AfterExit::no_restart;
  }
  if (states == saved_states_) co_return;
  const StatusPatch current = pod_status_();
  api::Document<corev1::PodStatus> lists;
  lists.edit()
      .set_init_container_statuses(current->init_container_statuses())
      .set_container_statuses(current->container_statuses())
      .set_ephemeral_container_statuses(current->ephemeral_container_statuses());
  lists.edit().json().set(kRestartsKey, std::move(restarts));
  if (!volume_images_.is_null()) lists.edit().json().set(kVolumeImagesKey, volume_images_);
  lists.edit().json().set(kAllocationKey, std::move(allocation.json));
  const Result<void> written = co_await ctx_.env.blocking->run(
      [directory = pod_directory(), json = checkpoint_text(api::to_json(lists.json())), durable] {
        return write_checkpoint(directory, json, durable);
      });
  if (written) {
    saved_states_ = std::move(states);
  } else {
    pod_.log_warning("failed to write the container statuses of a pod", written.error());
  }
}

}  // namespace skiff::kubelet
