// Runs one OCI hook, for both skiff and the shim.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::runtime::shim {

struct HookCall {
  std::string path;
  std::vector<std::string> args, env;
  std::chrono::seconds timeout{};  // then its process group is killed
  std::string state;               // the OCI state, a JSON object, without "pid"
  std::string steps;               // a plan that its process carries out first
};

// `pid` is the container's, for the state. Blocks; thread-safe. Fails unless the hook exits with 0,
// and quotes the end of its output.
Result<void> run_hook(const HookCall& call, int pid);

}  // namespace skiff::runtime::shim
