// The small admission plugins for kinds other than Pod: TaintNodesByCondition, Priority,
// StorageObjectInUseProtection, DefaultStorageClass and DefaultIngressClass.
#include "admission/steps.hpp"
#include "core/errors.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/networking.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/default_class.hpp"
#include "skiff/api/views/scheduling.hpp"
#include "strategy/strategy.hpp"

namespace skiff::registry::admission {
namespace {

std::string default_class(const Core& core, std::string_view group, std::string_view plural,
                          std::span<const std::string_view> annotations) {
  std::vector<api::Ptr<api::metav1::PartialObjectMetadata>> classes;
  for (const ItemPtr& item : core.all(group, plural, "")) {
    if (item->value.find("is-default-class") == std::string::npos) continue;  // saves parsing
    classes.emplace_back(object_of(item));
  }
  return api::default_class(classes, annotations);
}

}  // namespace

// The node lifecycle controller would add this taint too, but pods could be scheduled first. It
// removes the taint once the node is ready.
Result<void> taint_unready_node(Call&, Value& doc) {
  constexpr std::string_view kKey = "node.kubernetes.io/not-ready";
  constexpr auto kEffect = api::corev1::TaintEffect::kNoSchedule;
  const auto taints = api::edit<api::corev1::Node>(doc).spec().taints();
  const auto same = [&](api::corev1::Taint t) { return t.key() == kKey && t.effect() == kEffect; };
  if (!taints.find_if(same)) taints.add().set_key(kKey).set_effect(kEffect);
  return {};
}

Result<void> check_default_priority_class(Call& call, const Value& doc) {
  using Class = api::schedulingv1::PriorityClass;
  const Class wanted(doc);
  if (!wanted.global_default()) return {};
  for (const ItemPtr& item : call.core.all("scheduling.k8s.io", "priorityclasses", "")) {
    const api::Ptr<Class> other(object_of(item));
    if (other->name() == wanted.name() || !other->global_default()) continue;
    return errors::forbidden(call.resource, wanted.name(),
                             "PriorityClass " + other->name() +
                                 " is already marked as default. Only one default can exist");
  }
  return {};
}

// The protection controller removes the finalizer once the object is no longer in use.
Result<void> protect_storage(Call& call, Value& doc) {
  const bool claim = call.resource.is("", "persistentvolumeclaims");
  const bool volume = call.resource.is("", "persistentvolumes");
  add_finalizer(doc, claim    ? "kubernetes.io/pvc-protection"
                     : volume ? "kubernetes.io/pv-protection"
                              : "kubernetes.io/vac-protection");
  return {};
}

Result<void> default_storage_class(Call& call, Value& doc) {
  const auto claim = api::edit<api::corev1::PersistentVolumeClaim>(doc);
  if (!api::takes_default_class(claim.view())) return {};
  const std::string chosen = default_class(call.core, "storage.k8s.io", "storageclasses",
                                           api::kDefaultStorageClassAnnotations);
  if (!chosen.empty()) claim.spec().set_storage_class_name(chosen);
  return {};
}

Result<void> default_ingress_class(Call& call, Value& doc) {
  const auto ingress = api::edit<api::networkingv1::Ingress>(doc);
  if (ingress.view().spec().has_ingress_class_name() ||
      ingress.view().annotations().contains("kubernetes.io/ingress.class")) {
    return {};
  }
  const std::string chosen = default_class(call.core, "networking.k8s.io", "ingressclasses",
                                           api::kDefaultIngressClassAnnotations);
  if (!chosen.empty()) ingress.spec().set_ingress_class_name(chosen);
  return {};
}

}  // namespace skiff::registry::admission
