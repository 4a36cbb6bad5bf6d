// A drop-in replacement for the binaries that controller-runtime's envtest starts. `etcd`,
// `kube-apiserver` and `kubectl` are links to skiff, which dispatches on its name.
//
// The fake etcd only reports its health and its data directory. The API server stores its state
// there, so that it survives an API server restart, as upstream's does. Given a real etcd, the API
// server uses that.
//
// Source: controller-runtime, pkg/internal/testing/controlplane; the flags are kube-apiserver's.
#pragma once

#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::envtest {

// `skiff envtest`: makes the links and prints their directory, for KUBEBUILDER_ASSETS.
Result<int> envtest_main(cmdutil::CommandLine& line);
Result<int> etcd_main(cmdutil::CommandLine& line);
Result<int> kube_apiserver_main(cmdutil::CommandLine& line);

}  // namespace skiff::envtest
