// Storage object in use protection: a PVC used by a pod, a bound PV, and a VolumeAttributesClass
// used by either are not removed while in use. The API adds a finalizer on creation, and these
// controllers remove it, or put it back if it is removed earlier.
#include "objects.hpp"
#include "skiff/api/client/reflector.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/claims.hpp"
#include "storage/ephemeral_volume.hpp"
#include "storage/volume_plan.hpp"

namespace skiff::controllers {
namespace {

constexpr Duration kPodCacheRecheck = 5s;
constexpr const char* kByAttributesClass = "attributes class";

// The kubelet has stopped the pod, or it was deleted by force: only finalizers keep it.
bool is_shut_down(corev1::Pod pod) {
  return pod.deleting() && pod.metadata().has_deletion_grace_period_seconds() &&
         pod.metadata().deletion_grace_period_seconds() == 0;
}

bool uses(corev1::Pod pod, Pvc claim) {
  // Kubelets refuse pods whose claim is being deleted: one without a node does not count.
  if (pod.spec().node_name().empty() || !mounts_pvc(pod, claim)) return false;
  // In a foreground deletion the pod waits for the PVCs that it owns (ephemeral volumes, or those
  // of a scaled-down StatefulSet), so they must not wait for the pod.
  const auto is_pod = [&](metav1::OwnerReference owner) { return owner.uid() == pod.uid(); };
  return !is_shut_down(pod) || std::ranges::none_of(claim.metadata().owner_references(), is_pod);
}

template <class T>
class ProtectionController : public LoopController {
 public:
  ProtectionController(Context context, const char* name, const char* finalizer)
      : LoopController(context, name), finalizer_(finalizer) {
    reconciles<T>(when::matches([this](T object) { return needs_change(object); }));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const Ptr<T> object = objects_.get(key);
    if (!needs_change(*object)) co_return outcome;
    if (!object->deleting()) {
      SKIFF_CO_CHECK(co_await objects_.add_finalizer(object, finalizer_, &outcome));
    } else if (in_use(*object)) {
      outcome.pending = true;
    } else {
      SKIFF_CO_CHECK(co_await objects_.remove_finalizer(object, finalizer_, &outcome));
    }
    co_return outcome;
  }

 protected:
  const CachedResource<T>& objects() const { return objects_; }
  bool needs_change(T object) const {
    return object.is_set() && object.deleting() == object.has_finalizer(finalizer_);
  }

 private:
  virtual bool in_use(T object) const = 0;

  const char* finalizer_;
  CachedResource<T> objects_ = resource<T>();
};

class PvcProtection final : public ProtectionController<Pvc> {
 public:
  explicit PvcProtection(Context context)
      : ProtectionController(context, "persistentvolumeclaim-protection",
                             "kubernetes.io/pvc-protection") {
    pods_.add_index(kPodsByPvc, pvc_keys);
    const auto claims = [](corev1::Pod pod) { return keys_of(pod.ns(), api::pvc_names(pod)); };
    watches<corev1::Pod>(claims, [](auto, auto pod) { return !pod.is_set() || is_shut_down(pod); });
    if (!reports_use_) return;
    reconciles<Pvc>();
    watches<corev1::Pod>(claims, when::changed(needs_no_volumes));
  }

  // KEP-5541: the condition Unused says since when no pod has referred to a bound PVC.
  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    const Ptr<Pvc> claim = objects().get(key);
    if (claim->deleting() && needs_change(*claim) && !in_use(*claim)) {
      SKIFF_CO_TRY(const bool listed, co_await is_used_by_uncached_pod(claim));
      Outcome later;
      later.requeue_after = kPodCacheRecheck;
      if (listed) co_return later;
    }
    if (!reports_use_ || claim->deleting() || needs_change(*claim) || !is_bound(*claim)) {
      co_return co_await ProtectionController::reconcile(key);
    }
    const bool used = std::ranges::any_of(
        pods_.by_index(kPodsByPvc, key.to_string()),
        [&](const auto& pod) { return !needs_no_volumes(*pod) && mounts_pvc(*pod, *claim); });
    Document status(claim->status());
    set_condition(status.edit(),
                  {"Unused", used ? "False" : "True", used ? "PodUsingPVC" : "NoPodsUsingPVC",
                   used ? "A pod refers to this PVC" : "No pod refers to this PVC"},
                  now());
    Outcome outcome;
    SKIFF_CO_CHECK(co_await objects().store_status(claim, std::move(status), &outcome));
    co_return outcome;
  }

 private:
  static bool is_bound(Pvc claim) { return claim.status().phase() == "Bound"; }
  bool in_use(Pvc claim) const override {
    return std::ranges::any_of(pods_.by_index(kPodsByPvc, claim.key().to_string()),
                               [&](const auto& pod) { return uses(*pod, claim); });
  }

  Task<Result<bool>> is_used_by_uncached_pod(Ptr<Pvc> claim) {
    // One list serves all claims that were deleted before it.
    if (last_list_.ns == claim->ns() &&
        last_list_.revision >= client::revision_of(*claim.object()) &&
        pods_.untyped().reached(last_list_.newest_pod)) {
      co_return false;
    }
    SKIFF_CO_TRY(const auto list, co_await pods_.uncached().list(claim->ns()));
    last_list_ = {claim->ns(), client::parse_revision(list.resource_version), 0};
    for (const PodPtr& pod : list.items)
      last_list_.newest_pod = std::max(last_list_.newest_pod, client::revision_of(*pod.object()));
    co_return std::ranges::any_of(list.items,
                                  [&](const PodPtr& pod) { return uses(*pod, *claim); });
  }

  struct {
    std::string ns;
    std::int64_t revision, newest_pod;
  } last_list_{};
  const bool reports_use_ = api::feature_enabled("PersistentVolumeClaimUnusedSinceTime");
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
};

class PvProtection final : public ProtectionController<Pv> {
 public:
  explicit PvProtection(Context context)
      : ProtectionController(context, "persistentvolume-protection",
                             "kubernetes.io/pv-protection") {}

 private:
  bool in_use(Pv volume) const override { return volume.status().phase() == "Bound"; }
};

// The classes that a PVC requests, has, or is being changed to.
std::vector<std::string> attributes_classes_of(Pvc claim) {
  std::set<std::string> names{
      claim.spec().volume_attributes_class_name(),
      claim.status().current_volume_attributes_class_name(),
      claim.status().modify_volume_status().target_volume_attributes_class_name()};
  names.erase("");
  return {names.begin(), names.end()};
}

std::vector<std::string> attributes_classes_of(Pv volume) {
  const auto& name = volume.spec().volume_attributes_class_name();
  if (name.empty()) return {};
  return {name};
}

class AttributesClassProtection final
    : public ProtectionController<api::storagev1::VolumeAttributesClass> {
 public:
  explicit AttributesClassProtection(Context context)
      : ProtectionController(context, "volumeattributesclass-protection",
                             "kubernetes.io/vac-protection") {
    const auto keys = [](auto object) { return attributes_classes_of(object); };
    claims_.add_index(kByAttributesClass, keys);
    volumes_.add_index(kByAttributesClass, keys);
    const auto classes = [](auto object) { return keys_of("", attributes_classes_of(object)); };
    watches<Pvc>(classes);
    watches<Pv>(classes);
  }

 private:
  bool in_use(api::storagev1::VolumeAttributesClass attributes) const override {
    return claims_.count_by_index(kByAttributesClass, attributes.name()) > 0 ||
           volumes_.count_by_index(kByAttributesClass, attributes.name()) > 0;
  }

  CachedResource<Pvc> claims_ = resource<Pvc>();
  CachedResource<Pv> volumes_ = resource<Pv>();
};

}  // namespace

std::unique_ptr<Controller> make_attributes_class_protection(Context context, const Options&) {
  return std::make_unique<AttributesClassProtection>(context);
}

std::unique_ptr<Controller> make_claim_protection(Context context, const Options&) {
  return std::make_unique<PvcProtection>(context);
}

std::unique_ptr<Controller> make_volume_protection(Context context, const Options&) {
  return std::make_unique<PvProtection>(context);
}

}  // namespace skiff::controllers
