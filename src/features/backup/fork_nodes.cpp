#include "fork_nodes.hpp"

#include "skiff/api/editors/core.hpp"

namespace skiff::backup {
namespace {

using api::corev1::Pod;

constexpr Duration kWatchRetry = 1s;

// Returns a merge patch with the status that a kubelet would report for `pod` once it is running.
api::Document<Pod> running_patch(Pod pod, const std::string& now) {
  api::Document<Pod> patch;
  const auto status = patch.edit().status().set_phase("Running").set_start_time(now);
  for (const char* type : {"PodScheduled", "Initialized", "ContainersReady", "Ready"}) {
    status.conditions().add().set_type(type).set_status("True").set_last_transition_time(now);
  }
  for (const auto c : pod.spec().containers()) {
    const auto container = status.container_statuses().add();
    container.set_name(c.name()).set_image(c.image()).set_image_id("");
    container.set_ready(true).set_started(true).set_restart_count(0);
    container.state().running().set_started_at(now);
  }
  return patch;
}

Task<void> sync_pod(Env env, client::Client* client, client::ObjectPtr object) {
  const Pod pod(object->root());
  if (pod.spec().node_name().empty()) co_return;
  const client::Ref ref = client::resources::kPods.at(pod.key());
  if (pod.deleting()) {
    client::DeleteOptions options;
    options.grace_period_seconds = 0;
    options.uid = pod.uid();
    (void)co_await client->remove(ref, options);  // NotFound is fine
    co_return;
  }
  const std::string& phase = pod.status().phase();
  if (!phase.empty() && phase != "Pending") co_return;
  api::Value patch = running_patch(pod, format_time(env.clock->wall())).release();
  (void)co_await client->patch(ref.sub("status"), api::PatchType::merge, std::move(patch));
}

Task<Result<void>> watch_pods(Env env, client::Client* client) {
  client::ListOptions options;
  SKIFF_CO_TRY(const client::List pods, co_await client->list(client::resources::kPods, options));
  for (const client::ObjectPtr& pod : pods.items) co_await sync_pod(env, client, pod);
  options.resource_version = pods.resource_version;
  SKIFF_CO_TRY(const auto stream, co_await client->watch(client::resources::kPods, options));
  for (;;) {
    SKIFF_CO_TRY(const auto events, co_await stream->next());
    for (const client::WatchEvent& e : events) {
      const bool exists =
          e.type == client::WatchEvent::Type::added || e.type == client::WatchEvent::Type::modified;
      if (exists) co_await sync_pod(env, client, e.object);
    }
  }
}

}  // namespace

Task<void> simulate_kubelets(Env env, client::Client* client) {
  for (;;) {
    // Start over after any error, such as an expired watch.
    (void)co_await watch_pods(env, client);
    co_await env.clock->sleep_for(kWatchRetry);
  }
}

}  // namespace skiff::backup
