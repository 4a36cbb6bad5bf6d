// The kubelet's counters and histograms, under upstream's names (pkg/kubelet/metrics). Use on the
// node's strand. Nothing is recorded if env.metrics is null. `start_time` is when the operation
// started.
#pragma once

#include "common/pod.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

void record_runtime_operation(const Env& env, const char* type, TimePoint start_time,
                              bool succeeded);
void record_volume_mount(const Env& env, TimePoint start_time, bool succeeded);
void record_pod_sync(const Env& env, TimePoint start_time, bool creates);
void record_pod_start(const Env& env, TimePoint start_time);
void count_started_pod(const Env& env, corev1::Pod pod);
void count_started_container(const Env& env, corev1::Pod pod, const std::string& name);
void count_sandbox_error(const Env& env, corev1::Pod pod);
// `code` is the container's waiting reason, such as "RunContainerError".
void count_container_error(const Env& env, corev1::Pod pod, const std::string& name,
                           const std::string& code);
void count_terminated_container(const Env& env, corev1::Pod pod,
                                const runtime::ContainerStatus& status);
void count_eviction(const Env& env, const std::string& signal);

// Runs `call` and records it. `type` is upstream's name of the CRI operation.
template <class T>
Task<Result<T>> measure_runtime(Env env, const char* type, Task<Result<T>> call) {
  const TimePoint start_time = env.clock->now();
  Result<T> result = co_await std::move(call);
  record_runtime_operation(env, type, start_time, result.has_value());
  co_return result;
}

}  // namespace skiff::kubelet
