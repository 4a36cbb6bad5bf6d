// The entry points of the feature's commands.
#pragma once

#include <string>
#include <vector>

namespace skiff::diagnostics {

int check_main(std::vector<std::string> args);
int check_network_main(std::vector<std::string> args);
int status_main(std::vector<std::string> args);
int support_main(std::vector<std::string> args);
int why_main(std::vector<std::string> args);

}  // namespace skiff::diagnostics
