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

  // `changed`, if set, is called with each key when its change is seen, before any batching delay.
  using Changed = std::function<void(const api::NamespacedName&)>;
  void watch(WorkQueue& queue, Changed changed = {});
  // Pods the service selects; none for one without a selector.
  std::vector<ObjectPtr> of(const api::Object& service) const;

  Informer& services() const noexcept { return *services_; }

 private:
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
