#include "monitor.hpp"

#include <fmt/format.h>

#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::sim {

void Monitor::follow(store::Store& store) {
  store::WatchOptions options;
  options.range = store::Range::prefix("/");
  options.max_pending = 1'000'000;
  watch_ = store.watch(std::move(options)).value();
}

void Monitor::poll() {
  const std::vector<store::Event> events = watch_->poll().value();
  for (const store::Event& event : events) {
    const std::string& key = event.item->key;
    const auto is = [&key](const char* resource) { return key.find(resource) != key.npos; };
    hash_ = fnv1a_64(key, hash_);
    if (is("/leases/")) continue;
    const bool removed = event.type == store::Event::Type::erase;
    if (trace_) {
      fmt::print("{} {} {} {}\n", format_micro_time(clock_.wall()), removed ? "DELETE" : "PUT", key,
                 event.item->value);
    }
    if (is("/events/") || (removed && is("/certificatesigningrequests/"))) continue;
    ++writes_;
    last_write_ = key;
    last_write_time_ = clock_.now();
    if (is("/pods/")) pod_changed(*registry::object_of(event.item), removed);
    if (is("/apps/") && event.item->value.find("[\"orphan\"]") != std::string::npos) {
      orphaned_.insert(key.substr(key.rfind('/') + 1));
    }
    if (is("/jobs/")) job_changed(*registry::object_of(event.item));
    if (is("/nodes/") || is("/volumeattachments/")) {
      const api::ObjectPtr object = registry::object_of(event.item);
      const auto& node = (*object)["spec"]["nodeName"].as_string();
      if (node.empty()) ready_[object->name()] = api::is_ready(object->root());
      if (object->deleting()) detaches_.try_emplace(object->uid(), !ready_[node]);
    }
  }
}

void Monitor::note(const std::string& text) {
  if (!trace_) return;
  poll();
  fmt::print("{} {}\n", format_micro_time(clock_.wall()), text);
}

void Monitor::violation(std::string text) {
  if (trace_) fmt::print("VIOLATION {}\n", text);
  violations_.push_back(std::move(text));
}

void Monitor::pod_changed(const api::Object& object, bool removed) {
  const api::corev1::Pod pod(object.root());
  PodHistory& history = pods_[object.uid()];
  const std::string phase(pod.status().phase());
  if (api::is_terminal_phase(history.phase) && phase != history.phase) {
    violation(
        fmt::format("terminal: pod {} went from {} to {}", history.name, history.phase, phase));
  }
  history.name = object.name();
  history.node = pod.spec().node_name();
  history.restart_policy = object["spec"]["restartPolicy"].as_string();
  history.phase = phase;
  history.deleted = removed || object.deleting();
}

void Monitor::job_changed(const api::Object& job) {
  std::string result;
  for (const char* type : {"Complete", "Failed"}) {
    if (api::is_condition_true(job.root(), type)) result += type;
  }
  const std::string before = std::exchange(jobs_[job.uid()], result);
  if (!before.empty() && before != result) {
    violation(fmt::format("terminal: Job {} went from {} to '{}'", job.name(), before, result));
  }
}

void Monitor::container_started(const std::string& pod_uid, const std::string& container) {
  poll();
  PodHistory& pod = pods_.at(pod_uid);
  note(fmt::format("start container {} of {}", container, pod.name));
  if (api::is_terminal_phase(pod.phase)) {
    violation(fmt::format("terminal: {} started in pod {}, which has {}", container, pod.name,
                          pod.phase));
  }
  if (pod.must_not_start.contains(container)) {
    violation(fmt::format("run-once: {} of pod {} ran again with restartPolicy {}", container,
                          pod.name, pod.restart_policy));
  }
  if (pod.restart_policy == "Never") pod.must_not_start.insert(container);
}

void Monitor::container_succeeded(const std::string& pod_uid, const std::string& container) {
  PodHistory& pod = pods_.at(pod_uid);
  // Init containers run again in a new sandbox.
  if (pod.restart_policy == "OnFailure" && container != "init") {
    pod.must_not_start.insert(container);
  }
}

void Monitor::node_rebooted(const std::string& node) {
  for (auto& [uid, pod] : pods_) {
    if (pod.node == node) pod.must_not_start.clear();
  }
}

bool Monitor::is_deleted(const std::string& pod_uid) const { return pods_.at(pod_uid).deleted; }

}  // namespace skiff::sim
