// The entry points of the feature's commands, and what they share.
#pragma once

#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::install {

Result<int> generalize_main(cmdutil::CommandLine& line);
Result<int> install_main(cmdutil::CommandLine& line);
Result<int> prepare_main(cmdutil::CommandLine& line);
Result<int> uninstall_main(cmdutil::CommandLine& line);

// The files that `skiff install` has created. It is not in the data directory, which the
// configuration can change.
inline sys::HostRecord install_record() { return sys::HostRecord("/etc/skiff.installed"); }

}  // namespace skiff::install
