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

class ForkKubelets final : public controllers::LoopController {
 public:
  explicit ForkKubelets(controllers::Context context) : LoopController(context, "fork-pods") {}

  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override {
    const api::Ptr<Pod> pod = pods_.get(key);
    if (pod->spec().node_name().empty()) co_return client::Outcome();
    const client::Ref ref = client::resources::kPods.at(key);
    const std::string phase = pod->status().phase();
    // What fails in the original keeps its status, like a pod that crashes after its start.
    const bool fails =
        std::ranges::any_of(pod->status().init_container_statuses(), has_failed_to_start) ||
        std::ranges::any_of(pod->status().container_statuses(), has_failed_to_start);
    if (pod->deleting()) {
      const auto removed =
          co_await context_.client->remove(ref, {.grace_period_seconds = 0, .uid = pod->uid()});
      if (!removed && removed.error().code != Code::not_found) co_return removed.error();
    } else if (!fails && (phase.empty() || phase == "Pending")) {
      api::Value patch = running_patch(*pod, format_time(now())).release();
      SKIFF_CO_CHECK(co_await context_.client->patch(ref.sub("status"), api::PatchType::merge,
                                                     std::move(patch)));
    }
    co_return client::Outcome();
  }

 private:
  client::CachedResource<Pod> pods_ = reconciles<Pod>();
};

}  // namespace

std::unique_ptr<controllers::Controller> make_fork_kubelets(controllers::Context context) {
  return std::make_unique<ForkKubelets>(context);
}

}  // namespace skiff::backup
