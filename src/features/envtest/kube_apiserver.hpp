// The program `kube-apiserver` of `skiff envtest`: a server with kube-apiserver's flags and
// defaults, and without anything that upstream runs in other programs.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::envtest {

Result<int> kube_apiserver_main(cmdutil::CommandLine& line);

}  // namespace skiff::envtest
