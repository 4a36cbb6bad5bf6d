// How a node reports the cluster versions that it supports.
#pragma once

#include "skiff/lib/base/cluster_version.hpp"

namespace skiff::wellknown {

// On a Node that skiff runs: the cluster versions that it supports, unless that is only the first.
inline constexpr const char* kClusterVersionsAnnotation = "skiff.io/cluster-versions";

// This build's value of it; "" for none.
inline std::string cluster_versions_annotation() {
  const ClusterVersions supported = ClusterVersions::supported();
  return supported == ClusterVersions() ? "" : supported.to_string();
}

}  // namespace skiff::wellknown
