#include "skiff/api/wellknown/virtual_node.hpp"

#include <algorithm>
#include <vector>

namespace skiff::wellknown {
namespace {

constinit std::vector<NodePredicate> virtual_node_predicates;

}  // namespace

void declare_virtual_nodes(NodePredicate matches) {
  if (std::ranges::count(virtual_node_predicates, matches) == 0) {
    virtual_node_predicates.push_back(matches);
  }
}

bool is_virtual(const api::Value& node) {
  return std::ranges::any_of(virtual_node_predicates,
                             [&](NodePredicate matches) { return matches(node); });
}

}  // namespace skiff::wellknown
