// Maps pods to the Services that select them, and Services to their pods.
#pragma once

#include <functional>
#include <map>

#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {

// Watches services and pods for one controller: its queue gets the key of every service whose
// endpoints may have changed.
class ServicePods {
 public:
  // Called with a Service's key when a change is seen, before any batching delay. `pod` is the
  // changed pod, or unset if the Service changed.
  using Changed = std::function<void(const NamespacedName& service, corev1::Pod pod)>;
  // While a Service's pods keep changing, it is reconciled once in `spacing` batch periods.
  ServicePods(LoopController& loop, int spacing, Changed changed);
  // Enqueues a Service after a delay that grows with its pods, to batch their changes.
  void enqueue(const NamespacedName& service);

  // The Services that select `pod`.
  std::vector<NamespacedName> services_of(corev1::Pod pod) const;
  // A superset of the pods that a Service selects.
  std::vector<PodPtr> candidates(const NamespacedName& service) const;

  const CachedResource<corev1::Pod>& pods() const noexcept { return pods_; }
  const CachedResource<corev1::Service>& services() const noexcept { return services_; }

 private:
  void pod_changed(corev1::Pod previous, corev1::Pod current);
  void enqueue_services_of(corev1::Pod pod);

  CachedResource<corev1::Service> services_;
  CachedResource<corev1::Pod> pods_;
  LoopController& loop_;
  int spacing_;
  Changed changed_;
  std::map<NamespacedName, TimePoint> due_;  // the latest batch of each large Service
};

}  // namespace skiff::controllers
