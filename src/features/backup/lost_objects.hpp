// Changes a state that lacks objects, so that no controller or node takes those for deleted.
#pragma once

#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/features/backup/cluster_state.hpp"

namespace skiff::backup {

// Repeats the last announce_restore() for each new Node, which may replace a lost one. `store`
// outlives the result.
std::shared_ptr<registry::AdmissionPlugin> make_restore_announcer(const store::Store& store);

// The next two give each object that they change a new revision, above `state.revision`, which
// advances.

// Tells the nodes that pods may be missing; see wellknown::kStateRestored.
void announce_restore(ClusterState& state);

// Removes references to owners that do not exist, as a deletion with the policy Orphan would,
// marks other dependents with wellknown::kLostDependency, and reserves volumes and token Secrets
// for a new claim or ServiceAccount of the same name. It goes by what refers to an object, so the
// keys of the lost ones need not be known. Returns a line for the user about each change, and about
// each missing object that others need.
std::vector<std::string> protect_dependents(ClusterState& state);

}  // namespace skiff::backup
