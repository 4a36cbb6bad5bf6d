// For commands that run a project's tests with skiff in the place of another program, such as
// kube-apiserver. Tests can bypass skiff and still pass, so these commands check who served them.
// All functions block.
#pragma once

#include <filesystem>
#include <map>
#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::cmdutil {

struct StandIn {
  // A process counts as the original if its name starts with `program`, it has all of `arguments`,
  // and it runs another executable than this process.
  std::string program;
  std::vector<std::string> arguments;
  std::string remedy;                            // ends the error if the tests bypass skiff
  std::map<std::string, std::string> variables;  // for the tests' environment
};

// Runs `command`, and returns its exit code. If that is 0, fails if no descendant has called
// record_service(), or if one was the original. Processes are sampled twice a second, so the
// original must run for longer than that. Passes on SIGINT, SIGTERM and SIGHUP.
Result<int> run_with_stand_in(const StandIn& stand_in, std::vector<std::string> command);

// Tells a surrounding run_with_stand_in() for `program` that skiff has served the tests. `subject`
// is one line for its summary, such as "Kubernetes 1.36".
void record_service(const std::string& program, const std::string& subject);

// Makes `link` a symbolic link to `target`. Replaces an existing file atomically, and never writes
// through it.
Result<void> replace_with_link(const std::filesystem::path& link,
                               const std::filesystem::path& target);

// For the files of stand-ins: ~/.cache/skiff, or below $XDG_CACHE_HOME. It may not exist.
std::filesystem::path cache_directory();

std::filesystem::path own_executable();
// Whether `path` leads to own_executable(). True if that cannot be determined.
bool may_be_own_executable(const std::filesystem::path& path);

}  // namespace skiff::cmdutil
