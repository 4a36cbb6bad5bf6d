#include "storage/ephemeral_volume.hpp"

#include "skiff/api/helpers/claims.hpp"
#include "storage/volume_plan.hpp"

namespace skiff::controllers {
namespace {

Document<Pvc> ephemeral_claim(corev1::Pod pod, corev1::Volume volume) {
  const auto source = volume.ephemeral().volume_claim_template();
  Document<Pvc> claim;
  const auto metadata = claim.edit().metadata();
  if (!source.labels().empty()) metadata.set_labels(source.labels());
  if (!source.annotations().empty()) metadata.set_annotations(source.annotations());
  metadata.set_name(api::pvc_name(pod, volume)).set_namespace(pod.ns());
  metadata.owner_references().add(controller_reference(pod));
  claim.edit().set_spec(source.spec());
  return claim;
}

class EphemeralVolumeController final : public LoopController {
 public:
  explicit EphemeralVolumeController(Context context)
      : LoopController(context, "ephemeral-volume") {
    pods_.add_index(kPodsByPvc, pvc_keys);
    const auto users = [this](Pvc pvc) {
      return pods_.by_index(kPodsByPvc, pvc.key().to_string());
    };
    watches<Pvc>(users, when::deleted);
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto pod = pods_.get(key);
    if (!pod || pod->deleting()) co_return outcome;
    for (const corev1::Volume volume : pod->spec().volumes()) {
      if (!volume.ephemeral().has_volume_claim_template()) continue;
      const std::string name = api::pvc_name(*pod, volume);
      if (const auto present = claims_.get(key.ns, name)) {
        if (controlled_by(*present, pod->uid())) continue;
        outcome.retry = Error{Code::conflict,
                              fmt::format("PVC {} was not created for pod {} (pod is not owner)",
                                          present->key().to_string(), key.to_string())};
      } else {
        const auto created = co_await claims_.create(ephemeral_claim(*pod, volume), &outcome);
        if (created || namespace_terminating(created.error())) continue;
        outcome.retry = annotate(created.error(), "create PVC " + name);
      }
      event(*pod, "Warning", "FailedBinding",
            fmt::format("ephemeral volume {}: {}", volume.name(), outcome.retry->message));
      break;
    }
    co_return outcome;
  }

 private:
  static bool has_ephemeral_volume(corev1::Pod pod) {
    return std::ranges::any_of(pod.spec().volumes(),
                               [](corev1::Volume volume) { return volume.has_ephemeral(); });
  }

  CachedResource<corev1::Pod> pods_ = reconciles<corev1::Pod>(when::becomes(has_ephemeral_volume));
  CachedResource<Pvc> claims_ = resource<Pvc>();
};

}  // namespace

bool needs_no_volumes(corev1::Pod pod) {
  if (api::is_pod_terminal(pod)) return true;
  const auto stopped = [](auto statuses) {
    return std::ranges::all_of(statuses, [](corev1::ContainerStatus container) {
      return container.state().has_terminated() || container.state().has_waiting();
    });
  };
  const auto status = pod.status();
  return pod.deleting() && stopped(status.init_container_statuses()) &&
         stopped(status.container_statuses()) && stopped(status.ephemeral_container_statuses());
}

std::vector<std::string> pvc_keys(corev1::Pod pod) {
  std::vector<std::string> keys = api::pvc_names(pod);
  for (std::string& key : keys) key.insert(0, pod.ns() + "/");
  return keys;
}

bool mounts_pvc(corev1::Pod pod, Pvc claim) {
  return std::ranges::any_of(pod.spec().volumes(), [&](corev1::Volume volume) {
    return api::pvc_name(pod, volume) == claim.name() &&
           (!volume.has_ephemeral() || controlled_by(claim, pod.uid()));
  });
}

std::unique_ptr<Controller> make_ephemeral_volume(Context context, const Options&) {
  return std::make_unique<EphemeralVolumeController>(context);
}

}  // namespace skiff::controllers
