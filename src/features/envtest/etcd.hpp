// The program `etcd` of `skiff envtest`. It only reports its health and its data directory. The API
// server stores its state there, so that it survives an API server restart, as upstream's does.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::envtest {

Result<int> etcd_main(cmdutil::CommandLine& line);

// Returns the data directory of that program if it listens at `url`, or "" for a real etcd.
Task<std::string> fake_etcd_directory(Env env, std::string url);

}  // namespace skiff::envtest
