// `skiff kubectl`: a compatible subset of kubectl's common commands.
#pragma once

#include <string>
#include <vector>

#include "skiff/base/result.hpp"

namespace skiff::kubectl {

// The flags that select a cluster; each may be empty.
struct ClusterFlags {
  std::string cluster;  // the name of a local cluster
  std::string kubeconfig;
  std::string context;
};
// Returns the kubeconfig and context to use, or why the cluster cannot be used. Blocks.
using ClusterResolver = Result<ClusterFlags> (*)(ClusterFlags given);

// Runs one command; returns the exit code. Output and errors as kubectl prints them.
int kubectl_main(std::vector<std::string> args, ClusterResolver resolver = nullptr);

}  // namespace skiff::kubectl
