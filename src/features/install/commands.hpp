// The entry points of the feature's commands.
#pragma once

#include <string>
#include <vector>

namespace skiff::install {

int install_main(std::vector<std::string> args);
int uninstall_main(std::vector<std::string> args);

}  // namespace skiff::install
