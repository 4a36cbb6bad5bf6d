// Finds the objects whose problems make another object unhealthy. Pure.
#pragma once

#include <set>

#include "skiff/api/schema.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/features/diagnostics/workloads.hpp"

namespace skiff::diagnostics {

// The object that `skiff why` explains.
struct Subject {
  const api::Resource* resource = nullptr;
  api::Value object;
};

// Whether `service` sends traffic to `pod` when that is ready.
bool selects_pod(api::corev1::Service service, api::corev1::Pod pod);

// The Services that a webhook configuration calls; none for an object of another kind.
std::set<api::NamespacedName> webhook_services(const api::Resource& resource,
                                               const api::Value& object);

// Returns the part of `all` that consists of `subject`, what it owns, selects or routes to, and the
// claims of those pods. `deployments` is a list; it connects ReplicaSets to an operator's objects.
Workloads related_workloads(const Subject& subject, const Workloads& all,
                            const api::Value& deployments);

}  // namespace skiff::diagnostics
