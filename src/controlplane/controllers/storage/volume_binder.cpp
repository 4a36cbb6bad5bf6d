// The PersistentVolume controller: binds each PersistentVolumeClaim (PVC) to a volume or requests
// dynamic provisioning, and updates volumes whose PVC was deleted.
#include "controller.hpp"
#include "pod_tally.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "skiff/api/helpers/default_class.hpp"
#include "skiff/lib/base/text.hpp"
#include "storage/ephemeral_volume.hpp"
#include "storage/volume_plan.hpp"

namespace skiff::controllers {
namespace {

using api::storagev1::StorageClass;

constexpr const char* kByClass = "class";
constexpr const char* kByClaim = "claim";
constexpr const char* kByRequestedVolume = "requested volume";
// Most pods are scheduled sooner, and their claims need no Event about them.
constexpr Duration kWaitingPodDelay = 15s;
constexpr Duration kClaimCacheRecheck = 5s;

std::vector<std::string> claim_of(Pv volume) { return {claim_key(volume).to_string()}; }

// Why a PVC may not have the unclaimed volume that it names, or "". Its selector does not apply.
std::string named_volume_mismatch(Pv volume, Pvc claim) {
  if (claim.annotations().contains(kBindCompleted)) return "";
  if (volume.deleting())
    return fmt::format("the volume is marked for deletion \"{}\"", volume.name());
  return std::string(api::volume_mismatch(volume, claim));
}

bool starts_expansion(Pvc previous, Pvc current) {
  const auto request = [](Pvc pvc) { return api::storage_size(pvc.spec().resources().requests()); };
  return current.status().phase() == "Bound" && request(current) > request(previous) &&
         request(current) > api::storage_size(current.status().capacity());
}

// Why the reclaim policy of a released volume cannot be carried out, or "".
std::string reclaim_failure(Pv volume) {
  using Policy = corev1::PersistentVolumeReclaimPolicy;
  const Policy policy = volume.spec().persistent_volume_reclaim_policy();
  if (!volume.annotations()["pv.kubernetes.io/migrated-to"].empty()) return "";
  if (policy == Policy::kRecycle) return "the reclaim policy Recycle is not supported";
  const auto& by = volume.annotations()[kProvisionedBy];
  const bool has_deleter = by.empty() ? volume.spec().has_csi() : !by.starts_with("kubernetes.io/");
  return policy == Policy::kDelete && !has_deleter ? "the volume has no provisioner to delete it"
                                                   : "";
}

Document<corev1::PersistentVolumeClaimStatus> status_without_volume(Pvc claim, const char* phase) {
  Document next(claim.status());
  const auto status = next.edit().set_phase(phase);
  status.clear_access_modes();
  status.clear_capacity();
  status.clear_current_volume_attributes_class_name();
  return next;
}

// A reservation that a user made stays, without the UID.
Document<Pv> unbound_volume(Pv volume) {
  Document next(volume);
  next.edit().spec().claim_ref().clear_uid();
  if (volume.annotations().contains(kBoundByController)) {
    next.edit().spec().clear_claim_ref();
    next.edit().metadata().annotations().erase(kBoundByController);
  }
  return next;
}

class PvcBinder final : public LoopController {
 public:
  explicit PvcBinder(Context context) : LoopController(context, "persistentvolume-binder") {
    volumes_.add_index(kByClass, [](Pv volume) -> std::vector<std::string> {
      if (volume.spec().has_claim_ref()) return {};
      return {api::storage_class_of(volume)};
    });
    volumes_.add_index(kByClaim, claim_of);
    claims_.add_index(kByClass, [](Pvc claim) -> std::vector<std::string> {
      if (!claim.spec().volume_name().empty()) return {};
      return {api::storage_class_of(claim)};
    });
    claims_.add_index(kByRequestedVolume, [](Pvc claim) -> std::vector<std::string> {
      if (claim.spec().volume_name().empty()) return {};
      return {claim.spec().volume_name()};
    });
    pods_.add_index(kPodsByPvc, pvc_keys);
    on_change(volumes_, [this](const auto& previous, const auto& current) {
      chosen_.erase(previous->name());
      enqueue_claims_for(current ? *current : *previous);
    });
    on_change(claims_, [this](const Ptr<Pvc>& previous, const Ptr<Pvc>& current) {
      const Ptr<Pv> volume = volumes_.get("", previous->spec().volume_name());
      if (!current && volume) enqueue_claims_for(*volume);
      if (starts_expansion(*previous, *current) &&
          current->annotations()[kProvisioner] != kLocalPath) {
        event(*current, "Normal", "ExternalExpanding",
              "waiting for an external controller to expand this PVC");
      }
    });
    const auto delayed_claims = [this](corev1::Pod pod) {
      Keys keys;
      for (const std::string& name : api::pvc_names(pod)) {
        const Ptr<Pvc> claim = claims_.get(pod.ns(), name);
        if (claim->spec().volume_name().empty() && is_delayed(*claim)) keys.push_back(claim->key());
      }
      return keys;
    };
    const auto created_pending = [](corev1::Pod previous, corev1::Pod pod) {
      return !previous.is_set() && pod.spec().node_name().empty();
    };
    watches(pods_, delayed_claims, created_pending, [] { return kWaitingPodDelay; });
    watches<StorageClass>([this](auto c) { return claims_.by_index(kByClass, c.name()); });
    watches<StorageClass>([this](auto) { return claims_.by_index(kByClass, ""); });  // a default
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  // Those that name the volume or could use it.
  void enqueue_claims_for(Pv volume) {
    enqueue(claims_.by_index(kByRequestedVolume, volume.name()));
    if (volume.spec().has_claim_ref()) return enqueue(claim_key(volume));
    enqueue(claims_.by_index(kByClass, api::storage_class_of(volume)));
  }
  // The scheduler chooses the volume of such a claim.
  bool is_delayed(Pvc claim) const {
    return classes_.get("", api::storage_class_of(claim))->volume_binding_mode() ==
           api::storagev1::VolumeBindingMode::kWaitForFirstConsumer;
  }
  void report_waiting(Pvc claim) const;
  bool is_in_use(Pv volume) const;
  Task<Result<void>> sync_named_volume(Ptr<Pvc> claim, Outcome* outcome);
  Task<Result<void>> sync_unbound_claim(Ptr<Pvc> claim, Outcome* outcome);
  Task<Result<void>> request_provisioning(Ptr<Pvc> claim, Outcome* outcome);
  Task<Result<void>> bind(Ptr<Pvc> claim, Ptr<Pv> volume, Outcome* outcome);
  Task<Result<void>> mark_lost(Ptr<Pvc> claim, Ptr<Pv> volume, Outcome* outcome);

  CachedResource<Pvc> claims_ = reconciles<Pvc>();
  CachedResource<Pv> volumes_ = resource<Pv>();
  CachedResource<StorageClass> classes_ = resource<StorageClass>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  metrics::Counter& examined_ = examined_objects(context_.env, "persistentvolume-binder");
  // The volumes that are being bound, until the cache shows that. Otherwise concurrent reconciles
  // would all choose the same one.
  std::set<std::string> chosen_;
};

Task<Result<Outcome>> PvcBinder::reconcile(NamespacedName key) {
  Outcome outcome;
  const Ptr<Pvc> claim = claims_.get(key);
  if (!claim) co_return outcome;
  Result<void> done;
  if (claim->spec().volume_name().empty() && !claim->annotations().contains(kBindCompleted)) {
    done = co_await sync_unbound_claim(claim, &outcome);
  } else {
    done = co_await sync_named_volume(claim, &outcome);
  }
  // Removing this annotation is how a claim that has lost its volume is made Pending again.
  const auto& phase = claim->status().phase();
  if (done && outcome.empty() && !claim->annotations().contains(kBindCompleted) &&
      (phase == "Lost" || phase == "Bound"))
    done = co_await claims_.store_status(claim, status_without_volume(*claim, "Pending"), &outcome);
  outcome.pending = phase != "Bound";
  if (!done) outcome.retry = done.error();
  co_return outcome;
}

// A volume whose claimRef was removed still has the data, and perhaps the pods, of its claim.
bool PvcBinder::is_in_use(Pv volume) const {
  return std::ranges::any_of(claims_.by_index(kByRequestedVolume, volume.name()),
                             [](const Ptr<Pvc>& c) { return c->status().phase() == "Bound"; });
}

Task<Result<void>> PvcBinder::sync_named_volume(Ptr<Pvc> claim, Outcome* outcome) {
  const auto& name = claim->spec().volume_name();
  const Ptr<Pv> volume = volumes_.get("", name);
  const bool is_bound = claim->status().phase() == "Bound";
  const bool unclaimed =
      volume && !volume->spec().has_claim_ref() && (is_bound || !is_in_use(*volume));
  const std::string mismatch = unclaimed ? named_volume_mismatch(*volume, *claim) : "";
  if (!mismatch.empty()) {
    event(*claim, "Warning", "VolumeMismatch",
          fmt::format("Cannot bind to requested volume \"{}\": {}", name, mismatch));
  } else if (unclaimed || (volume && prebound_to(*volume, *claim))) {
    if (is_bound && volume->spec().claim_ref().uid().empty()) {
      // Binding it to a claim that only the cache still has would release it.
      const NamespacedName key = claim->key();
      SKIFF_CO_TRY(const Ptr<Pvc> live, co_await get_live(claims_, key));
      if (live->uid() != claim->uid()) co_return Result<void>();
    }
    co_return co_await bind(claim, volume, outcome);
  } else if (claim->annotations().contains(kBindCompleted)) {
    co_return co_await mark_lost(claim, volume, outcome);
  } else if (volume) {
    event(*claim, "Warning", "FailedBinding",
          fmt::format("volume \"{}\" already bound to a different claim.", name));
  }
  co_return Result<void>();
}

Task<Result<void>> PvcBinder::sync_unbound_claim(Ptr<Pvc> claim, Outcome* outcome) {
  const std::string class_name = api::storage_class_of(*claim);
  std::vector<Ptr<Pv>> candidates = volumes_.by_index(kByClaim, claim->key().to_string());
  std::vector<Ptr<Pv>> contended;
  if (!is_delayed(*claim)) {
    for (Ptr<Pv>& v : volumes_.by_index(kByClass, class_name)) {
      if (is_in_use(*v)) continue;
      (chosen_.contains(v->name()) ? contended : candidates).push_back(std::move(v));
    }
  }
  examined_.add(candidates.size());
  Ptr<Pv> volume = best_volume(*claim, candidates);
  // The other binding may fail. If it succeeds, this one is retried after a conflict.
  if (!volume) volume = best_volume(*claim, contended);
  // An unclaimed volume is about to become Available, which wakes the claim.
  if (volume && !volume->spec().has_claim_ref() && volume->status().phase() != "Available")
    co_return Result<void>();
  if (volume) co_return co_await bind(claim, volume, outcome);
  if (api::takes_default_class(*claim)) {
    const std::string name =
        api::default_class(classes_.all(), api::kDefaultStorageClassAnnotations);
    if (!name.empty()) {
      Document next(*claim);
      next.edit().spec().set_storage_class_name(name);
      SKIFF_CO_CHECK(co_await claims_.update(std::move(next), outcome));
      co_return Result<void>();
    }
  }
  if (is_delayed(*claim) && !claim->annotations().contains(kSelectedNode)) {
    report_waiting(*claim);
  } else if (class_name.empty()) {
    event(*claim, "Normal", "FailedBinding",
          "no persistent volumes available for this claim and no storage class is set");
  } else {
    co_return co_await request_provisioning(claim, outcome);
  }
  co_return Result<void>();
}

void PvcBinder::report_waiting(Pvc claim) const {
  constexpr std::size_t kMaxNames = 100;
  std::vector<std::string> names;
  for (const PodPtr& pod : pods_.by_index(kPodsByPvc, claim.key().to_string())) {
    if (names.size() == kMaxNames) break;
    if (pod->spec().node_name().empty() && !needs_no_volumes(*pod)) names.push_back(pod->name());
  }
  if (names.empty()) {
    return event(claim, "Normal", "WaitForFirstConsumer",
                 "waiting for first consumer to be created before binding");
  }
  event(claim, "Normal", "WaitForPodScheduled",
        fmt::format("waiting for pod{} {} to be scheduled", names.size() > 1 ? "s" : "",
                    join(names, ",")));
}

Task<Result<void>> PvcBinder::request_provisioning(Ptr<Pvc> claim, Outcome* outcome) {
  const std::string name = api::storage_class_of(*claim);
  const auto storage_class = classes_.get("", name);
  const auto& provisioner = storage_class->provisioner();
  if (!storage_class || provisioner.starts_with("kubernetes.io/")) {
    event(*claim, "Warning", "ProvisioningFailed",
          storage_class ? "no volume plugin matched name: " + provisioner
                        : fmt::format("storageclass.storage.k8s.io \"{}\" not found", name));
    co_return Result<void>();
  }
  // This annotation triggers provisioners, including the built-in one.
  if (claim->annotations()[kProvisioner] != provisioner) {
    Document next(*claim);
    const auto annotations = next.edit().metadata().annotations();
    annotations.set(kProvisioner, provisioner);
    annotations.set("volume.beta.kubernetes.io/storage-provisioner", provisioner);
    SKIFF_CO_CHECK(co_await claims_.update(std::move(next), outcome));
  }
  if (provisioner == kLocalPath) co_return Result<void>();
  event(*claim, "Normal", "ExternalProvisioning",
        "Waiting for a volume to be created either by the external provisioner '" + provisioner +
            "' or manually by the system administrator.");
  co_return Result<void>();
}

// Binds the PV first and then the PVC, so that a PVC never gets two volumes.
Task<Result<void>> PvcBinder::bind(Ptr<Pvc> claim, Ptr<Pv> volume, Outcome* outcome) {
  if (volume->spec().claim_ref().uid() != claim->uid()) {
    chosen_.insert(volume->name());
    const auto bound = co_await volumes_.update(bound_volume(*volume, *claim), outcome);
    if (!bound) {
      chosen_.erase(volume->name());
      co_return bound.error();
    }
    volume = *bound;
  }
  const bool complete = claim->annotations().contains(kBindCompleted) &&
                        claim->spec().volume_name() == volume->name();
  if (!complete) {
    SKIFF_CO_TRY(claim, co_await claims_.update(bound_claim(*claim, volume->name()), outcome));
  }
  // Clients that wait for the claim then expect a Bound volume. Its change wakes the claim.
  if (volume->status().phase() != "Bound") co_return Result<void>();
  co_return co_await claims_.store_status(claim, bound_status(*claim, *volume), outcome);
}

Task<Result<void>> PvcBinder::mark_lost(Ptr<Pvc> claim, Ptr<Pv> volume, Outcome* outcome) {
  if (claim->status().phase() == "Lost") co_return Result<void>();
  SKIFF_CO_CHECK(
      co_await claims_.store_status(claim, status_without_volume(*claim, "Lost"), outcome));
  if (volume) {
    event(*claim, "Warning", "ClaimMisbound",
          "Two claims are bound to the same volume, this one is bound incorrectly");
  } else {
    event(*claim, "Warning", "ClaimLost",
          fmt::format("Bound claim has lost {} PersistentVolume. Data on the volume is lost!",
                      claim->spec().volume_name().empty() ? "reference to" : "its"));
  }
  co_return Result<void>();
}

// Maintains the status of PersistentVolumes, and frees those whose claim has got another volume.
class PersistentVolumeController final : public LoopController {
 public:
  explicit PersistentVolumeController(Context context)
      : LoopController(context, "persistentvolume-lifecycle") {
    volumes_.add_index(kByClaim, claim_of);
    // A volume is bound before its claim is, so the claim may be deleted without ever naming it.
    watches<Pvc>([this](Pvc pvc) { return volumes_.by_index(kByClaim, pvc.key().to_string()); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const Ptr<Pv> volume = volumes_.get(key);
    if (!volume) co_return outcome;
    const auto policy = volume->spec().persistent_volume_reclaim_policy();
    const bool deletes = policy == corev1::PersistentVolumeReclaimPolicy::kDelete;
    if (is_surplus(*volume) && !(deletes && volume->annotations().contains(kProvisionedBy))) {
      SKIFF_CO_CHECK(co_await volumes_.update(unbound_volume(*volume), &outcome));
      co_return outcome;
    }
    SKIFF_CO_TRY(std::string phase, co_await phase_of(volume, &outcome));
    const std::string failure = phase == "Released" ? reclaim_failure(*volume) : "";
    if (!failure.empty()) phase = "Failed";
    if (volume->status().phase() == phase) co_return outcome;
    if (!failure.empty()) {
      event(*volume, "Warning", deletes ? "VolumeFailedDelete" : "VolumeFailedRecycle", failure);
    }
    Document status(volume->status());
    status.edit().set_phase(phase).set_last_phase_transition_time(format_time(now()));
    status.edit().set_message(omit_empty(failure));
    SKIFF_CO_CHECK(co_await volumes_.store_status(volume, std::move(status), &outcome));
    co_return outcome;
  }

 private:
  // The cache suffices, because the volume of a claim never changes.
  bool is_surplus(Pv volume) const {
    const Ptr<Pvc> claim = claims_.get(claim_key(volume));
    return claim->uid() == volume.spec().claim_ref().uid() && has_other_volume(*claim, volume);
  }

  Task<Result<std::string>> phase_of(Ptr<Pv> volume, Outcome* outcome) {
    const auto& uid = volume->spec().claim_ref().uid();
    if (uid.empty()) co_return std::string("Available");
    const NamespacedName claim = claim_key(*volume);
    const auto& phase = volume->status().phase();
    const std::string released = phase == "Failed" ? phase : "Released";
    if (is_surplus(*volume)) co_return released;
    if (const Ptr<Pvc> cached = claims_.get(claim); cached->uid() == uid) {
      if (!cached->spec().volume_name().empty() || api::volume_matches_claim(*volume, *cached))
        co_return std::string("Bound");
      if (volume->spec().volume_mode().str() != cached->spec().volume_mode().str()) {
        const std::string message = fmt::format(
            "Cannot bind PersistentVolume \"{}\" to PersistentVolumeClaim \"{}\": incompatible "
            "volumeMode",
            volume->name(), claim.name);
        event(*volume, "Warning", "VolumeMismatch", message);
        event(*cached, "Warning", "VolumeMismatch", message);
      }
      outcome->pending = true;
      co_return phase;
    }
    if (phase == released || claim.ns.empty() || claim.name.empty()) co_return released;
    // A released volume may be deleted, so the cache is not enough: it may lack a new claim.
    SKIFF_CO_TRY(const Ptr<Pvc> live, co_await get_live(claims_, claim));
    if (live->uid() != uid) co_return released;
    // No event follows if the claim is deleted before the cache has listed it.
    outcome->requeue_after = kClaimCacheRecheck;
    co_return std::string("Bound");
  }

  CachedResource<Pvc> claims_ = resource<Pvc>();
  CachedResource<Pv> volumes_ = reconciles<Pv>();
};

}  // namespace

std::unique_ptr<Controller> make_claim_binder(Context context, const Options&) {
  return std::make_unique<PvcBinder>(context);
}

std::unique_ptr<Controller> make_persistent_volume_controller(Context context, const Options&) {
  return std::make_unique<PersistentVolumeController>(context);
}

}  // namespace skiff::controllers
