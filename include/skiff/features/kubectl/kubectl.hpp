// `skiff kubectl`: a compatible subset of kubectl's common commands.
#pragma once

#include <string>
#include <vector>

#include "skiff/program/cmdutil/cluster_selector.hpp"

namespace skiff::kubectl {

// Returns the kubeconfig and context to use, or why the cluster cannot be used. Blocks.
using ClusterResolver = Result<cmdutil::ClusterFlags> (*)(cmdutil::ClusterFlags given);

// Runs one command; returns the exit code. Output and errors as kubectl prints them.
int kubectl_main(std::vector<std::string> args, ClusterResolver resolver = nullptr);

}  // namespace skiff::kubectl
