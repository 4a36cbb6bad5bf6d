// The entry points of the feature's commands.
#pragma once

#include <string>
#include <vector>

namespace skiff::localcluster {

int up_main(std::vector<std::string> args);
int ls_main(std::vector<std::string> args);
int pause_main(std::vector<std::string> args);
int resume_main(std::vector<std::string> args);
int stop_main(std::vector<std::string> args);
int start_main(std::vector<std::string> args);
int down_main(std::vector<std::string> args);
int save_main(std::vector<std::string> args);
int reset_main(std::vector<std::string> args);
int clone_main(std::vector<std::string> args);
int export_main(std::vector<std::string> args);
int tour_main(std::vector<std::string> args);
int node_main(std::vector<std::string> args);
int connect_main(std::vector<std::string> args);

}  // namespace skiff::localcluster
