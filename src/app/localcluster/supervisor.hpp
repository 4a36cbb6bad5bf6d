// The keeper of a cluster that `skiff up` made: the one process of it that stays outside. It starts
// the inside (desk_hub.hpp), leads ports of this machine into it and its traffic out, and cleans up
// when it is told to end. `skiff up` starts it in the background as `skiff keep DIRECTORY`.
#pragma once

#include <string>
#include <vector>

namespace skiff::app {

int keep_main(std::vector<std::string> args);

}  // namespace skiff::app
