// The directory that `skiff envtest` prepares for KUBEBUILDER_ASSETS: links to this program, and
// the Kubernetes release that they default to. The functions block.
#pragma once

#include <filesystem>
#include <optional>
#include <string>

#include "skiff/api/version.hpp"
#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::envtest {

inline constexpr const char* kApiServerProgram = "kube-apiserver";

// `skiff envtest`: makes the links, and runs a command with them or prints their directory.
Result<int> envtest_main(cmdutil::CommandLine& line);

// The release that `skiff envtest` has chosen for the directory of `program`, or "".
Result<std::string> release_of_directory(const std::filesystem::path& program);

std::string emulated_version_help();

}  // namespace skiff::envtest
