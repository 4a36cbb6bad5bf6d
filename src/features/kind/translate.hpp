// Translates kind's configuration into the settings of a local cluster.
#pragma once

#include "config.hpp"
#include "containers.hpp"
#include "skiff/features/localcluster/cluster_description.hpp"

namespace skiff::kind {

// The name of a cluster's entries in a kubeconfig.
inline std::string context_of(const std::string& cluster) { return "kind-" + cluster; }

// Fails with bad_request, and names each setting that is invalid or that skiff cannot follow.
// `release` replaces the nodes' images. As in kind, host paths are relative to the working
// directory. Reads files that the nodes would mount, and changes nothing. Without `published`, no
// container is found. Blocks.
Result<localcluster::ClusterDescription> translate(Config config,
                                                   std::optional<api::Release> release = {},
                                                   const PublishedPorts& published = {});

}  // namespace skiff::kind
