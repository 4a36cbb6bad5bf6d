// The supervisor of a local cluster, its only process outside the namespaces. It starts the
// namespace init (namespace_init.hpp), forwards host ports and egress traffic, and cleans up on
// termination. `skiff up` runs it in the background as `skiff keep DIRECTORY PROGRAM FLAGS`.
#pragma once

#include <string>
#include <vector>

namespace skiff::localcluster {

// How the supervisor chooses the ports of the API server and the registry. It starts at those in
// the cluster's settings, keeps the first ones that it can listen on, and saves them there.
struct PortChoice {
  bool fixed_port = false;  // fail instead of trying the next one
  bool fixed_registry_port = false;
  std::vector<std::string> avoided;  // ports of other clusters, which may be stopped

  std::vector<std::string> to_flags() const;
};

int supervisor_main(std::vector<std::string> args);

}  // namespace skiff::localcluster
