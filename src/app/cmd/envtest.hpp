// skiff in place of the programs that controller-runtime's envtest starts for each test suite:
// `etcd`, `kube-apiserver` and `kubectl` are links to it, and it knows what it is called.
//
// The etcd only says that it is healthy, and where its directory is: the API server keeps its state
// there, so that it outlives the API server as upstream's does. An API server that is given a real
// etcd uses that.
//
// Source: controller-runtime, pkg/internal/testing/controlplane; the flags are kube-apiserver's.
#pragma once

#include <string>
#include <vector>

namespace skiff::app {

// `skiff envtest`: makes the links and prints their directory, for KUBEBUILDER_ASSETS.
int envtest_main(std::vector<std::string> args);
int etcd_main(std::vector<std::string> args);
int kube_apiserver_main(std::vector<std::string> args);

}  // namespace skiff::app
