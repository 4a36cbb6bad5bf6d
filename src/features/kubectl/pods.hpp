// Chooses the pod and the container for exec, attach, cp, logs and port-forward.
#pragma once

#include "skiff/api/views/core.hpp"
#include "skiff/features/kubectl/session.hpp"

namespace skiff::kubectl {

using PodPtr = api::Ptr<api::corev1::Pod>;

struct PodContainer {
  PodPtr pod;
  std::string name;

  client::Ref pod_ref() const { return client::resources::kPods.at(pod->ns(), pod->name()); }
};

struct FoundPod {
  client::ObjectPtr named;  // the pod itself, its workload or its Service
  PodPtr pod;
  std::size_t candidates = 1;
};
// The pod that "web-1", "pod/web-1" or "deployment/web" refers to; of several, the most active.
Task<Result<FoundPod>> find_pod(Session* session, std::string argument);

// Init, regular and ephemeral containers, in this order. They point into `pod`.
std::vector<api::corev1::Container> all_containers_of(api::corev1::Pod pod);

// The container of -c, or else the pod's default. Says so if that is only the first of several.
Result<PodContainer> choose_container(const Request& request, const PodPtr& pod);

// Both steps. Refuses a pod that has ended; `action` is for that message, such as "exec into".
Task<Result<PodContainer>> find_live_container(Session* session, std::string argument,
                                               std::string action);

}  // namespace skiff::kubectl
