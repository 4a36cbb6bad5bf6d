// The bootstrap objects that are created in every cluster.
#pragma once

#include <vector>

#include "core/core.hpp"

namespace skiff::registry {

// Creates what is missing, in one commit; brings the kubernetes Service's endpoints up to date.
Task<Result<void>> write_bootstrap(Core* core);

// Recreates the Service default/kubernetes whenever it is deleted. Runs until cancelled.
Task<void> ensure_kubernetes_service(Core* core);

// The RBAC defaults as documents (roles, then bindings).
std::vector<Value> default_roles(const Extensions& extensions);
// Adds missing default rules or subjects to an existing role or binding, unless its annotation
// forbids that ("Auto-reconciliation"); returns whether anything was added.
bool reconcile_role(const Value& wanted, Value& doc);

// Returns the built-in groups' APIServices that are missing, or that are managed by skiff and out
// of date.
std::vector<Value> outdated_api_services(const Core& core);

// With a conversion webhook, 0.1.0 stored a custom object in the version of its request. Adds such
// versions to status.storedVersions of their CRDs, and retries until that has succeeded.
Task<void> record_stored_versions(Core* core);

}  // namespace skiff::registry
