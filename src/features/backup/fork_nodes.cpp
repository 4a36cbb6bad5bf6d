#include "fork_nodes.hpp"

#include "skiff/api/client/reconcile.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/pod.hpp"

namespace skiff::backup {
namespace {

using api::corev1::Pod;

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
  for (const auto c : pod.spec().init_containers()) {
    const auto container = status.init_container_statuses().add();
    container.set_name(c.name()).set_image(c.image()).set_image_id("");
    container.set_ready(true).set_started(api::is_sidecar(c)).set_restart_count(0);
    if (api::is_sidecar(c)) {
      container.state().running().set_started_at(now);
    } else {
      container.state().terminated().set_exit_code(0).set_reason("Completed");
    }
  }
  return patch;
}

bool has_failed_to_start(api::corev1::ContainerStatus container) {
  return container.restart_count() > 0 || container.state().terminated().exit_code() != 0 ||
         !container.state().waiting().message().empty();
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
  // What fails in the original keeps its status, like a pod that crashes after its start.
  if (std::ranges::any_of(pod.status().init_container_statuses(), has_failed_to_start) ||
      std::ranges::any_of(pod.status().container_statuses(), has_failed_to_start)) {
    co_return;
  }
  api::Value patch = running_patch(pod, format_time(env.clock->wall())).release();
  (void)co_await client->patch(ref.sub("status"), api::PatchType::merge, std::move(patch));
}

}  // namespace

Task<void> simulate_kubelets(Env env, client::Client* client, TaskGroup* group) {
  client::WorkQueue queue(env, "fork-pods");
  client::Informer pods(env, *client, client::resources::kPods);
  pods.add_handler([&queue](const api::ObjectPtr&, const api::ObjectPtr& pod) {
    if (pod) queue.add(pod->key());
  });
  pods.start_scoped(*group);
  while (const auto key = co_await queue.get()) {
    if (const api::ObjectPtr pod = pods.get(*key)) co_await sync_pod(env, client, pod);
    queue.done(*key);
  }
}

}  // namespace skiff::backup
