// Maps pods to the Services that select them, and Services to their pods.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "controller.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {

// Watches services and pods for one controller: its queue gets the key of every service whose
// endpoints may have changed.
class ServicePods {
 public:
  explicit ServicePods(Context context);

  // Called with a Service's key when a change is seen, before any batching delay. `pod` is the
  // changed pod, or null if the Service changed.
  using Changed = std::function<void(const NamespacedName& service, const api::Object* pod)>;
  void watch(WorkQueue& queue, Changed changed);
  // Enqueues a Service after a delay that grows with its pods, to batch their changes.
  void enqueue(const NamespacedName& service) const;

  // The Services that select `pod`.
  std::vector<NamespacedName> services_of(const api::Object& pod) const;
  // A superset of the pods that a Service selects, ordered by name.
  std::vector<ObjectPtr> candidates(const NamespacedName& service) const;

  Informer& informer() const noexcept { return *pods_; }
  Informer& services() const noexcept { return *services_; }

 private:
  // Null for a Service without a selector.
  const api::LabelSelector* selector_of(const NamespacedName& service) const;
  void service_changed(const ObjectPtr& previous, const ObjectPtr& current);
  void pod_changed(const ObjectPtr& previous, const ObjectPtr& current);
  void enqueue_services_of(const api::Object& pod);

  Informer* services_;
  Informer* pods_;
  WorkQueue* queue_ = nullptr;
  Changed changed_;
  // Selectors parsed once.
  std::map<api::NamespacedName, api::LabelSelector> selectors_;
};

}  // namespace skiff::controllers
