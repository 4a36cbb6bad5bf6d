// kube-apiserver's --runtime-config, which enables and disables built-in APIs.
#pragma once

#include <string>
#include <vector>

#include "skiff/controlplane/registry/catalog.hpp"

namespace skiff::envtest {

// `entries` are KEY or KEY=BOOL, where KEY is api/all, api/ga, api/beta, api/alpha, GROUP/VERSION
// or GROUP/VERSION/RESOURCE. The most specific one applies. Returns the kinds that are not to be
// served, which include the Metrics API. Prints a warning for each entry that cannot be honored.
// Call it after the release has been selected.
Result<registry::Catalog::Filter> disabled_by_runtime_config(
    const std::vector<std::string>& entries);

}  // namespace skiff::envtest
