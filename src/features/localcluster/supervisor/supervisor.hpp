// The supervisor of a local cluster, its only process outside the namespaces. It starts the
// namespace init (namespace_init.hpp), forwards host ports and egress traffic, and cleans up on
// termination. `skiff up` runs it in the background as `skiff keep DIRECTORY PROGRAM CLUSTERS...`,
// with the directories of the other clusters.
//
// Its standard input is the command's ClusterLock. It holds that until it has saved its ports and
// handles signals, so that no other command interferes if the first one is killed.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::localcluster {

// How the supervisor chooses the ports of the API server and the registry. It starts at those in
// the cluster's settings, keeps the first ones that it can listen on, and saves them there.
struct PortChoice {
  bool fixed_port = false;  // fail instead of trying the next one
  bool fixed_registry_port = false;
};

// Replaces standard input by /dev/null.
void release_inherited_lock();

Result<int> supervisor_main(cmdutil::CommandLine& line);

}  // namespace skiff::localcluster
