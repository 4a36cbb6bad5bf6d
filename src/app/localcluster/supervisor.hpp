// The supervisor of a local cluster, its only process outside the namespaces. It starts the
// namespace init (namespace_init.hpp), forwards host ports and egress traffic, and cleans up on
// termination. `skiff up` runs it in the background as `skiff keep DIRECTORY`.
#pragma once

#include <string>
#include <vector>

namespace skiff::app {

int supervisor_main(std::vector<std::string> args);

}  // namespace skiff::app
