// Restores the containers that the runtime has no record of, as after a reboot. They keep their
// restart counts and logs, and completed ones do not run again.
//
// They are taken from the pod's status and from a checkpoint in the pod's directory. The checkpoint
// covers static pods, and what happened while the API server was unreachable.
#include <filesystem>

#include "pod/container_config.hpp"
#include "pod/worker.hpp"
#include "skiff/base/atomic_file.hpp"
#include "skiff/base/files.hpp"

namespace skiff::kubelet {
namespace {

constexpr const char* kHistoryFile = "/container-statuses.json";

// Orders the statuses of one container by age.
auto progress_of(const Value& status) {
  return std::tuple(status["restartCount"].as_int(), status.has("containerID"),
                    !status["state"].has("running"));
}

// `pod` with the newer of its own and the saved status for each container.
Value with_saved_statuses(Value pod, const Value& saved) {
  for (const char* list : kContainerStatusLists) {
    if (saved[list].empty()) continue;
    Value merged = Value::array();
    for (const Value& local : saved[list].items()) {
      const Value* reported = find_named(pod["status"][list], local["name"].as_string());
      const bool newer = reported != nullptr && progress_of(*reported) > progress_of(local);
      merged.push_back(newer ? *reported : local);
    }
    for (const Value& reported : pod["status"][list].items()) {
      if (find_named(merged, reported["name"].as_string()) == nullptr) merged.push_back(reported);
    }
    pod.member("status").set(list, std::move(merged));
  }
  return pod;
}

Result<void> write_history(const std::string& directory, const std::string& json, bool durable) {
  std::error_code ec;
  std::filesystem::create_directories(directory, ec);
  files::AtomicFile file(directory + kHistoryFile);
  SKIFF_CHECK(file.open());
  SKIFF_CHECK(file.write(json));
  if (durable) SKIFF_CHECK(file.sync());
  return file.commit();
}

}  // namespace

Result<runtime::ContainerStatus> PodWorker::container_status(const std::string& id) const {
  const auto it = restored_.find(id);
  if (it != restored_.end()) return it->second;
  return ctx_.runtime.container_status(id);
}

Task<Value> PodWorker::restore_containers() {
  auto read = [path = ctx_.volumes.pod_directory(pod_->uid()) + kHistoryFile]() -> Result<Value> {
    SKIFF_TRY(const std::string json, files::read(path));
    return api::parse_json(json);
  };
  const Result<Value> saved = co_await env_.blocking->run(std::move(read));
  if (!saved && saved.error().code != Code::not_found) {
    log::warn("kubelet", "failed to read the container statuses of a pod",
              {{"pod", pod_->key().to_string()}, {"error", saved.error()}});
  }
  Value pod = with_saved_statuses(pod_->root(), saved ? *saved : Value());
  const std::string logs = ctx_.options.log_dir + "/" + log_directory_name(pod) + "/";
  for (const char* list : kContainerStatusLists) {
    for (const Value& reported : pod["status"][list].items()) {
      const std::string& name = reported["name"].as_string();
      if (find_container(pod, name) == nullptr) continue;
      for (runtime::ContainerStatus& lost : reported_instances(reported, env_.clock->wall())) {
        auto& known = instances_[name];
        const int attempt = static_cast<int>(lost.config.attempt);
        if (known.size() >= 2 || (!known.empty() && known.front().attempt <= attempt)) continue;
        lost.log_path = logs + container_log_name(name, attempt);
        known.insert(known.begin(), Instance{lost.id, attempt});
        restored_[lost.id] = lost;
      }
    }
  }
  co_return pod;
}

Task<void> PodWorker::save_containers() {
  std::string states;
  // Only a completed container is worth an fsync. Losing other changes lowers a restart count.
  bool durable = false;
  for (const auto& [name, list] : instances_) {
    const auto newest = instance(name, false);
    if (!newest) continue;
    const bool exited = newest->state == runtime::ContainerState::exited;
    states += newest->id + (exited ? "-" : "+");
    durable = durable || (exited && !runs_in_new_sandbox(pod_->root(), name, *newest));
  }
  if (states == saved_states_) co_return;
  const Value current = status(false);
  Value lists = Value::object();
  for (const char* list : kContainerStatusLists) lists.set(list, current[list]);
  auto write = [directory = ctx_.volumes.pod_directory(pod_->uid()), json = api::to_json(lists),
                durable] { return write_history(directory, json, durable); };
  const Result<void> written = co_await env_.blocking->run(std::move(write));
  if (written) {
    saved_states_ = std::move(states);
  } else {
    log::warn("kubelet", "failed to write the container statuses of a pod",
              {{"pod", pod_->key().to_string()}, {"error", written.error()}});
  }
}

std::optional<runtime::ContainerStatus> PodWorker::logged_instance(const std::string& container,
                                                                   bool previous) const {
  auto newest = instance(container, false);
  if (!previous || !newest) return newest;
  // While a container waits for its restart, lastState describes the newest instance.
  const Value current = status(terminal_);
  for (const char* list : kContainerStatusLists) {
    const Value* found = find_named(current[list], container);
    if (found != nullptr && (*found)["state"].has("waiting") &&
        newest->state == runtime::ContainerState::exited) {
      return newest;
    }
  }
  return instance(container, true);
}

}  // namespace skiff::kubelet
