#include "common/operation_metrics.hpp"

#include <fmt/format.h>

#include "common/api_types.hpp"

namespace skiff::kubelet {
namespace {

using Names = std::vector<std::string>;

void observe_since(const Env& env, TimePoint start_time, const char* name, const char* help,
                   Names labels = {}, Names values = {}) {
  if (env.metrics == nullptr) return;
  env.metrics
      ->histogram(name, help,
                  {0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300},
                  std::move(labels), std::move(values))
      .observe(std::chrono::duration<double>(env.clock->now() - start_time).count());
}

void add_to_counter(const Env& env, const char* name, const char* help, Names labels = {},
                    Names values = {}, double amount = 1) {
  if (env.metrics == nullptr) return;
  env.metrics->counter(name, help, std::move(labels), std::move(values)).add(amount);
}

const char* container_type(corev1::Pod pod, const std::string& name) {
  const corev1::Container container = find_container(pod, name);
  if (is_ephemeral(pod, container)) return "ephemeral_container";
  return is_init_container(pod, container) ? "init_container" : "container";
}

bool has_user_namespace(corev1::Pod pod) {
  const auto spec = pod.spec();
  return spec.has_host_users() && !spec.host_users();
}

void count_user_namespace_error(const Env& env, corev1::Pod pod) {
  add_to_counter(env, "kubelet_started_user_namespaced_pods_errors_total",
                 "Number of errors when starting pods in a user namespace.", {}, {},
                 has_user_namespace(pod) ? 1 : 0);
}

}  // namespace

void record_runtime_operation(const Env& env, const char* type, TimePoint start_time,
                              bool succeeded) {
  observe_since(env, start_time, "kubelet_runtime_operations_duration_seconds",
                "Duration of container runtime operations in seconds.", {"operation_type"}, {type});
  add_to_counter(env, "kubelet_runtime_operations_total", "Number of container runtime operations.",
                 {"operation_type"}, {type});
  add_to_counter(env, "kubelet_runtime_operations_errors_total",
                 "Number of failed container runtime operations.", {"operation_type"}, {type},
                 succeeded ? 0 : 1);
}

void record_volume_mount(const Env& env, TimePoint start_time, bool succeeded) {
  observe_since(env, start_time, "storage_operation_duration_seconds",
                "Time to set up the volumes of a pod in seconds.", {"operation_name", "status"},
                {"volume_mount", succeeded ? "success" : "fail-unknown"});
}

void record_pod_sync(const Env& env, TimePoint start_time, bool creates) {
  observe_since(env, start_time, "kubelet_pod_worker_duration_seconds",
                "Time to sync one pod in seconds.", {"operation_type"},
                {creates ? "create" : "sync"});
}

void record_pod_start(const Env& env, TimePoint start_time) {
  observe_since(env, start_time, "kubelet_pod_start_duration_seconds",
                "Time from first seeing a pod until it is running, in seconds.");
}

void count_started_pod(const Env& env, corev1::Pod pod) {
  add_to_counter(env, "kubelet_started_pods_total", "Number of pod sandboxes started.");
  add_to_counter(env, "kubelet_started_user_namespaced_pods_total",
                 "Number of pods started in a user namespace.", {}, {},
                 has_user_namespace(pod) ? 1 : 0);
}

void count_sandbox_error(const Env& env, corev1::Pod pod) {
  add_to_counter(env, "kubelet_started_pods_errors_total",
                 "Number of errors when starting pod sandboxes.");
  count_user_namespace_error(env, pod);
}

void count_container_error(const Env& env, corev1::Pod pod, const std::string& name,
                           const std::string& code) {
  add_to_counter(env, "kubelet_started_containers_errors_total",
                 "Number of errors when starting containers.", {"container_type", "code"},
                 {container_type(pod, name), code});
  count_user_namespace_error(env, pod);
}

void count_started_container(const Env& env, corev1::Pod pod, const std::string& name) {
  add_to_counter(env, "kubelet_started_containers_total", "Number of containers started.",
                 {"container_type"}, {container_type(pod, name)});
}

void count_terminated_container(const Env& env, corev1::Pod pod,
                                const runtime::ContainerStatus& status) {
  add_to_counter(
      env, "kubelet_terminated_containers_total", "Number of containers that terminated.",
      {"container_type", "exit_code", "reason"},
      {container_type(pod, status.config.name), fmt::to_string(status.exit_code), status.reason});
}

void count_eviction(const Env& env, const std::string& signal) {
  add_to_counter(env, "kubelet_evictions", "Number of pods evicted under node pressure.",
                 {"eviction_signal"}, {signal});
}

}  // namespace skiff::kubelet
