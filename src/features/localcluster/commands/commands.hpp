// The entry points of the feature's commands.
#pragma once

#include "skiff/features/localcluster/cluster_description.hpp"
#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::localcluster {

Result<int> up_main(cmdutil::CommandLine& line);
Result<int> entrypoint_main(cmdutil::CommandLine& line);
Result<int> ls_main(cmdutil::CommandLine& line);
Result<int> pause_main(cmdutil::CommandLine& line);
Result<int> resume_main(cmdutil::CommandLine& line);
Result<int> stop_main(cmdutil::CommandLine& line);
Result<int> start_main(cmdutil::CommandLine& line);
Result<int> down_main(cmdutil::CommandLine& line);
Result<int> save_main(cmdutil::CommandLine& line);
Result<int> saves_main(cmdutil::CommandLine& line);
Result<int> reset_main(cmdutil::CommandLine& line);
Result<int> clone_main(cmdutil::CommandLine& line);
Result<int> export_main(cmdutil::CommandLine& line);
Result<int> tour_main(cmdutil::CommandLine& line);
Result<int> node_main(cmdutil::CommandLine& line);
Result<int> connect_main(cmdutil::CommandLine& line);

}  // namespace skiff::localcluster
