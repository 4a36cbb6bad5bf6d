// Storage object in use protection: a PVC used by a pod, a bound PV, and a VolumeAttributesClass
// used by either are not removed while in use. The API adds a finalizer on creation, and these
// controllers remove it.
#include "storage/ephemeral_volume.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kPodsByClaim = "claim";
constexpr const char* kByAttributesClass = "attributes class";

// The kubelet has stopped the pod, or it was deleted by force: only finalizers keep it.
bool is_shut_down(const api::Object& pod) {
  return pod.deleting() && pod.metadata()["deletionGracePeriodSeconds"].as_int(-1) == 0;
}

bool uses(const api::Object& pod, const api::Object& claim) {
  // Kubelets refuse pods whose claim is being deleted: one without a node does not count.
  if (pod["spec"]["nodeName"].as_string().empty()) return false;
  // In a foreground deletion the pod waits for the PVCs that it owns (ephemeral volumes, or those
  // of a scaled-down StatefulSet), so they must not wait for the pod.
  const auto is_pod = [&](const Value& owner) { return owner["uid"].as_string() == pod.uid(); };
  return !is_shut_down(pod) ||
         std::ranges::none_of(claim.metadata()["ownerReferences"].items(), is_pod);
}

class ProtectionController : public LoopController {
 public:
  ProtectionController(Context context, const Ref& ref, const char* finalizer)
      : LoopController(context), ref_(ref), finalizer_(finalizer), objects_(informer(ref)) {}

  void watch(WorkQueue& queue) override {
    objects_.add_handler([this, &queue](const ObjectPtr&, const ObjectPtr& current) {
      if (current && waits(*current)) queue.add(current->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr object = objects_.get(key);
    if (!object || !waits(*object) || in_use(*object)) co_return outcome;
    Value document = object->root();
    Value left = Value::array();
    for (const Value& f : document["metadata"]["finalizers"].items()) {
      if (f.as_string() != finalizer_) left.push_back(f);
    }
    const bool last = left.empty();
    document.member("metadata").set("finalizers", std::move(left));
    Ref at = ref_.at(key);
    const Result<ObjectPtr> written = co_await update(std::move(at), std::move(document));
    if (!written) {
      if (written.error().code != Code::not_found) co_return written.error();
    } else if (last) {
      outcome.removed(objects_, *object);
    } else {
      outcome.wrote(objects_, **written);
    }
    co_return outcome;
  }

 protected:
  virtual bool in_use(const api::Object& object) const = 0;
  bool waits(const api::Object& object) const {
    return object.deleting() &&
           std::ranges::any_of(object["metadata"]["finalizers"].items(),
                               [this](const Value& f) { return f.as_string() == finalizer_; });
  }

  Ref ref_;
  std::string finalizer_;
  Informer& objects_;
};

class PvcProtection final : public ProtectionController {
 public:
  explicit PvcProtection(Context context)
      : ProtectionController(context, resources::kPersistentVolumeClaims,
                             "kubernetes.io/pvc-protection"),
        pods_(informer(resources::kPods)) {
    pods_.add_index(kPodsByClaim, claims_of);
  }

  std::string_view name() const override { return "persistentvolumeclaim-protection"; }

  void watch(WorkQueue& queue) override {
    ProtectionController::watch(queue);
    pods_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (!previous) return;
      if (current && current->uid() == previous->uid() && !is_shut_down(*current)) return;
      for (const std::string& claim : claims_of(*previous)) {
        queue.add({previous->ns(), claim.substr(previous->ns().size() + 1)});
      }
    });
  }

 private:
  bool in_use(const api::Object& claim) const override {
    return std::ranges::any_of(pods_.by_index(kPodsByClaim, claim.ns() + "/" + claim.name()),
                               [&](const ObjectPtr& pod) { return uses(*pod, claim); });
  }

  Informer& pods_;
};

class PvProtection final : public ProtectionController {
 public:
  explicit PvProtection(Context context)
      : ProtectionController(context, resources::kPersistentVolumes,
                             "kubernetes.io/pv-protection") {}

  std::string_view name() const override { return "persistentvolume-protection"; }

 private:
  bool in_use(const api::Object& volume) const override {
    return volume["status"]["phase"].as_string() == "Bound";
  }
};

// Those that a claim has, wants, or is on the way to; and the one a volume has.
std::vector<std::string> attribute_classes_of(const api::Object& object) {
  const Value& status = object["status"];
  std::set<std::string> names{
      object["spec"]["volumeAttributesClassName"].as_string(),
      status["currentVolumeAttributesClassName"].as_string(),
      status["modifyVolumeStatus"]["targetVolumeAttributesClassName"].as_string()};
  names.erase("");
  return {names.begin(), names.end()};
}

class AttributesClassProtection final : public ProtectionController {
 public:
  explicit AttributesClassProtection(Context context)
      : ProtectionController(context, {"storage.k8s.io", "v1", "volumeattributesclasses"},
                             "kubernetes.io/vac-protection"),
        users_{&informer(resources::kPersistentVolumeClaims),
               &informer(resources::kPersistentVolumes)} {
    for (Informer* users : users_) users->add_index(kByAttributesClass, attribute_classes_of);
  }

  std::string_view name() const override { return "volumeattributesclass-protection"; }

  void watch(WorkQueue& queue) override {
    ProtectionController::watch(queue);
    for (Informer* users : users_) {
      users->add_handler([&queue](const ObjectPtr& previous, const ObjectPtr&) {
        if (!previous) return;
        for (std::string& name : attribute_classes_of(*previous)) queue.add({"", std::move(name)});
      });
    }
  }

 private:
  bool in_use(const api::Object& attributes) const override {
    return std::ranges::any_of(users_, [&](const Informer* users) {
      return !users->by_index(kByAttributesClass, attributes.name()).empty();
    });
  }

  std::array<Informer*, 2> users_;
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
