// The entry point of `skiff sim`.
#pragma once

#include <string>
#include <vector>

namespace skiff::simulated {

// `skiff sim FILE`: a cluster in virtual time.
int sim_main(std::vector<std::string> args);

}  // namespace skiff::simulated
