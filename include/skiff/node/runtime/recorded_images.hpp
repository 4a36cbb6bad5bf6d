// The images of the built-in runtime's containers, which keep running while their node is stopped.
#pragma once

#include <set>
#include <string>

namespace skiff::runtime {

// The IDs of the images that the containers in this RuntimeOptions::state_dir run or mount. Blocks.
std::set<std::string> recorded_images(const std::string& state_dir);

}  // namespace skiff::runtime
