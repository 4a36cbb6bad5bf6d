// Waits for the pods of a cluster that was started from a save (copies.hpp).
#include <set>

#include "saves/copies.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::localcluster {
namespace {

struct PodProgress {
  std::size_t ready = 0;
  std::vector<std::string> waiting;
  std::vector<std::string> failed;
};

std::string unready_cause(api::corev1::PodStatus status) {
  for (const auto list : {status.init_container_statuses(), status.container_statuses()}) {
    for (const auto container : list) {
      const auto waiting = container.state().waiting();
      if (waiting.is_set()) return std::string(trim(waiting.reason() + " " + waiting.message()));
    }
  }
  const auto ready = api::find_condition(status, "Ready");
  return ready.status() == "True" ? "not in its Service yet" : ready.message();
}

Task<Result<PodProgress>> read_progress(client::HttpClient* client, const PodNames* wanted) {
  SKIFF_CO_TRY(const client::List pods, co_await client->list(client::resources::kPods, {}));
  SKIFF_CO_TRY(const client::List slices,
               co_await client->list(client::resources::kEndpointSlices, {}));
  std::set<std::string> unpublished;  // UIDs
  for (const client::ObjectPtr& slice : slices.items) {
    for (const auto endpoint : api::discoveryv1::EndpointSlice(slice->root()).endpoints()) {
      const auto conditions = endpoint.conditions();
      if (conditions.has_ready() && !conditions.ready())
        unpublished.insert(endpoint.target_ref().uid());
    }
  }
  PodProgress out;
  for (const client::ObjectPtr& object : pods.items) {
    const api::corev1::Pod pod(object->root());
    if (!wanted->contains(pod.uid()) || pod.deleting() || pod.status().phase() == "Succeeded")
      continue;
    if (pod.status().phase() == "Failed") {
      out.failed.push_back(wanted->at(pod.uid()));
    } else if (api::is_ready(pod) && !unpublished.contains(pod.uid())) {
      ++out.ready;
    } else {
      out.waiting.push_back(fmt::format("{} ({})", wanted->at(pod.uid()),
                                        cmdutil::one_line(unready_cause(pod.status()))));
    }
  }
  co_return out;
}

Task<Result<void>> wait_for_pods(Env env, LocalCluster cluster, PodNames pods, Duration timeout,
                                 std::FILE* out) {
  constexpr Duration kPollInterval = 50ms;
  const TimePoint start = env.clock->now();
  SKIFF_CO_TRY(const auto client, co_await cmdutil::make_admin_client(env, cluster.file("node-1")));
  for (;; co_await env.clock->sleep_for(kPollInterval)) {
    const Result<PodProgress> progress = co_await read_progress(client.get(), &pods);
    const Duration waited = env.clock->now() - start;
    if (progress && progress->waiting.empty()) {
      print_to(out, "{} pod{} ready, after another {:.2f} s.\n", progress->ready,
               progress->ready == 1 ? " is" : "s are",
               std::chrono::duration<double>(waited).count());
      if (progress->failed.empty()) co_return Result<void>();
      print_to(out, "These pods do not restart, and have failed: {}\n",
               join(progress->failed, ", "));
      co_return Result<void>();
    }
    // Requests fail for a moment if another command resets the cluster.
    if (waited < timeout && cluster.exists()) continue;
    if (!progress) co_return progress.error();
    co_return Error{Code::timeout, "the cluster is running, but these pods are not ready: " +
                                       join(progress->waiting, ", ") + "; run skiff status " +
                                       cluster.name()};
  }
}

}  // namespace

Result<int> wait_for_saved_pods(const LocalCluster& cluster, const PodNames& pods, Duration timeout,
                                std::FILE* out) {
  if (pods.empty() || timeout == Duration::zero()) return 0;
  return cmdutil::run_task(
      [&](Env env) { return wait_for_pods(env, cluster, pods, timeout, out); });
}

}  // namespace skiff::localcluster
