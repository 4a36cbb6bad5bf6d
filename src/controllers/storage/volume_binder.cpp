// The PersistentVolume controller: binds each PersistentVolumeClaim (PVC) to a volume or requests
// dynamic provisioning, and updates volumes whose PVC was deleted.
#include "pod_tally.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/volume_match.hpp"
#include "storage/volume_plan.hpp"

namespace skiff::controllers {
namespace {

const Ref kClasses{"storage.k8s.io", "v1", "storageclasses"};
constexpr const char* kByClass = "class";
constexpr const char* kByClaim = "claim";
constexpr const char* kNoProvisioner = "kubernetes.io/no-provisioner";
constexpr Duration kClaimCacheRecheck = 5s;

std::vector<std::string> claim_of(const api::Object& volume) {
  const Value& ref = volume["spec"]["claimRef"];
  return {ref["namespace"].as_string() + "/" + ref["name"].as_string()};
}

bool delayed(const ObjectPtr& storage_class) {
  return storage_class &&
         (*storage_class)["volumeBindingMode"].as_string() == "WaitForFirstConsumer";
}

class PvcBinder final : public LoopController {
 public:
  explicit PvcBinder(Context context)
      : LoopController(context),
        claims_(informer(resources::kPersistentVolumeClaims)),
        volumes_(informer(resources::kPersistentVolumes)),
        classes_(informer(kClasses)),
        nodes_(informer(resources::kNodes)),
        pacer_(context.env, "persistentvolume-binder") {
    volumes_.add_index(kByClass, [](const api::Object& v) {
      const bool free = v["spec"]["claimRef"].is_null();
      return free ? std::vector<std::string>{api::storage_class_of(v.root())}
                  : std::vector<std::string>();
    });
    volumes_.add_index(kByClaim, claim_of);
    claims_.add_index(kByClass, [](const api::Object& c) {
      const bool waits = c["spec"]["volumeName"].as_string().empty();
      return waits ? std::vector<std::string>{api::storage_class_of(c.root())}
                   : std::vector<std::string>();
    });
  }

  std::string_view name() const override { return "persistentvolume-binder"; }
  void watch(WorkQueue& queue) override;
  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<Result<void>> find_volume(ObjectPtr claim, Outcome* outcome);
  Task<Result<void>> reschedule(ObjectPtr claim, Outcome* outcome);
  Task<Result<void>> bind(ObjectPtr claim, ObjectPtr volume, Outcome* outcome);
  Task<Result<void>> mark_lost(ObjectPtr claim, Outcome* outcome);

  Informer& claims_;
  Informer& volumes_;
  Informer& classes_;
  Informer& nodes_;
  ScanPacer pacer_;
  // The volumes that are being bound, until the cache shows that. Otherwise concurrent reconciles
  // would all choose the same one.
  std::set<std::string> chosen_;
};

void PvcBinder::watch(WorkQueue& queue) {
  claims_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
    if (current) queue.add(current->key());
  });
  // A volume that changes concerns its claim; one without, those that wait for its class.
  volumes_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
    const api::Object& volume = current ? *current : *previous;
    chosen_.erase(volume.name());
    const Value& ref = volume["spec"]["claimRef"];
    if (!ref.is_null()) queue.add({ref["namespace"].as_string(), ref["name"].as_string()});
    if (!ref.is_null() || !current) return;
    for (const ObjectPtr& c : claims_.by_index(kByClass, api::storage_class_of(volume.root()))) {
      queue.add(c->key());
    }
  });
  classes_.add_handler([this, &queue](const ObjectPtr&, const ObjectPtr& current) {
    if (!current) return;
    for (const ObjectPtr& c : claims_.by_index(kByClass, current->name())) queue.add(c->key());
  });
}

Task<Result<Outcome>> PvcBinder::reconcile(NamespacedName key) {
  Outcome outcome;
  const ObjectPtr claim = claims_.get(key);
  if (!claim || claim->deleting()) co_return outcome;
  const std::string& name = (*claim)["spec"]["volumeName"].as_string();
  Result<void> done;
  if (name.empty()) {
    done = co_await find_volume(claim, &outcome);
  } else {
    const ObjectPtr volume = volumes_.get("", name);
    const bool free = volume && (*volume)["spec"]["claimRef"].is_null();
    if (volume && (free || prebound_to(volume->root(), *claim))) {
      done = co_await bind(claim, volume, &outcome);
    } else if (claim->annotations().has(kBindCompleted)) {
      done = co_await mark_lost(claim, &outcome);
    }
  }
  if (!done && outcome.empty()) co_return done.error();
  if (!done) outcome.retry = done.error();
  co_return outcome;
}

Task<Result<void>> PvcBinder::find_volume(ObjectPtr claim, Outcome* outcome) {
  const ObjectPtr storage_class = classes_.get("", api::storage_class_of(claim->root()));
  const std::string& selected = claim->annotations()[kSelectedNode].as_string();
  const ObjectPtr node = selected.empty() ? nullptr : nodes_.get("", selected);
  if (!selected.empty() && !node) co_return co_await reschedule(claim, outcome);
  std::vector<ObjectPtr> candidates =
      volumes_.by_index(kByClaim, claim->ns() + "/" + claim->name());
  std::vector<ObjectPtr> contended;
  const bool waits = delayed(storage_class) && !node;
  if (!waits) {
    for (ObjectPtr& v : volumes_.by_index(kByClass, api::storage_class_of(claim->root()))) {
      (chosen_.contains(v->name()) ? contended : candidates).push_back(std::move(v));
    }
  }
  pacer_.examine(candidates.size());
  ObjectPtr volume = best_volume(*claim, candidates, node.get());
  // The other binding may fail. If it succeeds, this one is retried after a conflict.
  if (!volume) volume = best_volume(*claim, contended, node.get());
  if (volume) co_return co_await bind(claim, volume, outcome);
  if (waits) {
    event(*claim, "Normal", "WaitForFirstConsumer",
          "waiting for first consumer to be created before binding");
    co_return Result<void>();
  }
  const std::string provisioner =
      storage_class ? (*storage_class)["provisioner"].as_string() : std::string();
  if (provisioner.empty() || provisioner == kNoProvisioner) {
    event(*claim, "Normal", "FailedBinding",
          "no persistent volumes available for this claim and no storage class is set");
    co_return Result<void>();
  }
  // This annotation triggers provisioners, including the built-in one.
  if (claim->annotations()[kProvisioner].as_string() != provisioner) {
    Value next = claim->root();
    Value& notes = next.member("metadata").member("annotations");
    notes.set(kProvisioner, provisioner);
    notes.set("volume.beta.kubernetes.io/storage-provisioner", provisioner);
    Ref at = resources::kPersistentVolumeClaims.at(claim->key());
    SKIFF_CO_TRY(const ObjectPtr written, co_await update(std::move(at), std::move(next)));
    outcome->wrote(claims_, *written);
  }
  if (provisioner == kLocalPath) co_return Result<void>();
  event(*claim, "Normal", "ExternalProvisioning",
        "Waiting for a volume to be created either by the external provisioner '" + provisioner +
            "' or manually by the system administrator.");
  co_return Result<void>();
}

// The node that was chosen is gone: the scheduler chooses another.
Task<Result<void>> PvcBinder::reschedule(ObjectPtr claim, Outcome* outcome) {
  Value next = claim->root();
  next.member("metadata").member("annotations").erase(kSelectedNode);
  Ref at = resources::kPersistentVolumeClaims.at(claim->key());
  SKIFF_CO_TRY(const ObjectPtr written, co_await update(std::move(at), std::move(next)));
  outcome->wrote(claims_, *written);
  co_return Result<void>();
}

// Binds the PV first and then the PVC, so that a PVC never gets two volumes.
Task<Result<void>> PvcBinder::bind(ObjectPtr claim, ObjectPtr volume, Outcome* outcome) {
  if ((*volume)["spec"]["claimRef"]["uid"].as_string() != claim->uid()) {
    Ref at = resources::kPersistentVolumes.at(volume->key());
    chosen_.insert(volume->name());
    const Result<ObjectPtr> bound = co_await update(std::move(at), bound_volume(*volume, *claim));
    if (!bound) {
      chosen_.erase(volume->name());
      co_return bound.error();
    }
    volume = *bound;
    outcome->wrote(volumes_, *volume);
  }
  const bool complete = claim->annotations().has(kBindCompleted) &&
                        (*claim)["spec"]["volumeName"].as_string() == volume->name();
  if (!complete) {
    Ref at = resources::kPersistentVolumeClaims.at(claim->key());
    SKIFF_CO_TRY(claim, co_await update(std::move(at), bound_claim(*claim, volume->name())));
    outcome->wrote(claims_, *claim);
  }
  Value status = bound_status(*claim, *volume);
  if (status == (*claim)["status"]) co_return Result<void>();
  SKIFF_CO_TRY(const ObjectPtr written, co_await update_status(resources::kPersistentVolumeClaims,
                                                               claim, std::move(status)));
  outcome->wrote(claims_, *written);
  co_return Result<void>();
}

Task<Result<void>> PvcBinder::mark_lost(ObjectPtr claim, Outcome* outcome) {
  Value status = (*claim)["status"];
  if (status["phase"].as_string() == "Lost") co_return Result<void>();
  status.set("phase", "Lost");
  SKIFF_CO_TRY(const ObjectPtr written, co_await update_status(resources::kPersistentVolumeClaims,
                                                               claim, std::move(status)));
  outcome->wrote(claims_, *written);
  event(*claim, "Warning", "ClaimLost",
        "Bound claim has lost its PersistentVolume. Data on the volume is lost!");
  co_return Result<void>();
}

// Maintains the status of PersistentVolumes.
class PersistentVolumeController final : public LoopController {
 public:
  explicit PersistentVolumeController(Context context)
      : LoopController(context),
        claims_(informer(resources::kPersistentVolumeClaims)),
        volumes_(informer(resources::kPersistentVolumes)) {
    volumes_.add_index(kByClaim, claim_of);
  }

  std::string_view name() const override { return "persistentvolume-lifecycle"; }

  void watch(WorkQueue& queue) override {
    volumes_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
      if (current) queue.add(current->key());
    });
    // A volume is bound before its claim is, so the claim may be deleted without ever naming it.
    claims_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const std::string claim = (current ? current : previous)->key().to_string();
      for (const ObjectPtr& volume : volumes_.by_index(kByClaim, claim)) queue.add(volume->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr volume = volumes_.get(key);
    if (!volume) co_return outcome;
    SKIFF_CO_TRY(const std::string phase, co_await phase_of(volume, &outcome));
    if ((*volume)["status"]["phase"].as_string() != phase) {
      Value status = (*volume)["status"];
      status.set("phase", phase);
      status.set("lastPhaseTransitionTime", format_time(now()));
      SKIFF_CO_TRY(const ObjectPtr written, co_await update_status(resources::kPersistentVolumes,
                                                                   volume, std::move(status)));
      outcome.wrote(volumes_, *written);
    }
    co_return outcome;
  }

 private:
  Task<Result<std::string>> phase_of(ObjectPtr volume, Outcome* outcome) {
    const api::corev1::PersistentVolume view(volume->root());
    const auto ref = view.spec().claim_ref();
    if (ref.uid().empty()) co_return std::string("Available");
    const ObjectPtr cached = claims_.get(ref.namespace_(), ref.name());
    if (cached && cached->uid() == ref.uid()) co_return std::string("Bound");
    if (view.status().phase() == "Released") co_return std::string("Released");
    // A released volume may be deleted, so the cache is not enough: it may lack a new claim.
    const Ref at = resources::kPersistentVolumeClaims.at(ref.namespace_(), ref.name());
    if (at.ns.empty() || at.name.empty()) co_return std::string("Released");
    const Result<ObjectPtr> live = co_await context_.client->get(at);
    if (!live && live.error().code != Code::not_found) co_return live.error();
    if (!live || (*live)->uid() != ref.uid()) co_return std::string("Released");
    // No event follows if the claim is deleted before the cache has listed it.
    outcome->requeue_after = kClaimCacheRecheck;
    co_return std::string("Bound");
  }

  Informer& claims_;
  Informer& volumes_;
};

}  // namespace

std::unique_ptr<Controller> make_claim_binder(Context context, const Options&) {
  return std::make_unique<PvcBinder>(context);
}

std::unique_ptr<Controller> make_persistent_volume_controller(Context context, const Options&) {
  return std::make_unique<PersistentVolumeController>(context);
}

}  // namespace skiff::controllers
