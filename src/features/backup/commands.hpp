// The entry points of the feature's commands.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::backup {

// `skiff snapshot save|restore|ls`.
Result<int> snapshot_main(cmdutil::CommandLine& line);
// `skiff fork`.
Result<int> fork_main(cmdutil::CommandLine& line);
// The child of PausedPods.
Result<int> resume_pods_main(cmdutil::CommandLine& line);

}  // namespace skiff::backup
