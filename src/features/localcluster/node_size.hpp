// skiff up --node-size [NODE:]RESOURCE=QUANTITY,...
#pragma once

#include <map>
#include <string>

#include "skiff/lib/linux/cgroup.hpp"
#include "skiff/program/cmdutil/local_cluster.hpp"

namespace skiff::localcluster {

// Quantities for "cpu" and "memory". A node has all of the host's if one is absent.
using NodeSize = std::map<std::string, api::Quantity>;

// An entry for this node takes precedence over one for all nodes.
NodeSize size_of_node(const cmdutil::LocalClusterSettings& settings, std::int64_t number);

// The limits of a node's cgroup, as far as `layout` can enforce them.
sys::CgroupLimits node_limits(const NodeSize& size, const sys::CgroupLayout& layout);

}  // namespace skiff::localcluster
