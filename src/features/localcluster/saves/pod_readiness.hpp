// Waits for the pods of a cluster that was started from a save.
#pragma once

#include "saves/saved_objects.hpp"

namespace skiff::localcluster {

// Returns once each of `pods` is ready and in the EndpointSlices of its Services, or has ended or
// was deleted. Prints the result. Fails with timeout, naming the others.
Task<Result<void>> wait_for_pods(Env env, cmdutil::LocalCluster cluster, PodNames pods,
                                 Duration timeout);

}  // namespace skiff::localcluster
