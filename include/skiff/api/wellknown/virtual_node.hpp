// A virtual node is a Node without a machine, whose status a feature reports. It has no kubelet,
// Lease, pod network or disk.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::wellknown {

using NodePredicate = bool (*)(const api::Value& node);

// Makes the matching Nodes virtual, in the whole process. The first call with each predicate must
// not overlap with any other call of these two functions.
void declare_virtual_nodes(NodePredicate matches);
bool is_virtual(const api::Value& node);

}  // namespace skiff::wellknown
