// Conveniences for the typed views. The lifetime rules of "skiff/api/view.hpp" apply.
#pragma once

#include <array>
#include <string>
#include <vector>

#include "skiff/api/views/core.hpp"

namespace skiff::api {

// Returns a view of `*object`, or a view of null if there is none (the old object of a create).
template <class T>
T view_or_null(const Value* object) noexcept {
  static const Value null;
  return T(object ? *object : null);
}

// Returns the metadata of an object of any kind. `object` may be null.
inline metav1::ObjectMeta object_meta(const Value* object) noexcept {
  return view_or_null<metav1::PartialObjectMetadata>(object).metadata();
}
inline metav1::ObjectMeta object_meta(const Value& object) noexcept { return object_meta(&object); }
metav1::ObjectMeta object_meta(Value&&) = delete;

// Returns the owner reference that is the object's controller; check is_set().
inline metav1::OwnerReference controller_of(ObjectView object) {
  return view_or_null<metav1::OwnerReference>(controller_of(object.json()));
}

// Views the ephemeral containers as Container, all of whose fields they have.
inline ListView<corev1::Container> ephemeral_containers(corev1::PodSpec spec) noexcept {
  return ListView<corev1::Container>(spec.ephemeral_containers().json());
}

// Returns the init, regular and ephemeral containers, in this order.
inline std::array<ListView<corev1::Container>, 3> container_lists(corev1::PodSpec spec) noexcept {
  return {spec.init_containers(), spec.containers(), ephemeral_containers(spec)};
}

inline std::vector<std::string> to_vector(ListView<std::string> list) {
  std::vector<std::string> out;
  for (const String& item : list) out.push_back(item);
  return out;
}

}  // namespace skiff::api
