// Matches the node selectors of volumes and devices against this node.
#pragma once

#include "common/api_types.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/helpers/scheduling.hpp"

namespace skiff::kubelet {

// Fails unless `selector` is unset or matches the current labels of the Node `name`. The caller
// keeps the selector's object alive.
inline Task<Result<void>> check_node_selector(client::Client* client, std::string name,
                                              corev1::NodeSelector selector) {
  if (!selector.is_set()) co_return Result<void>();
  const client::Resource<corev1::Node> nodes(*client);
  SKIFF_CO_TRY(const auto node, co_await nodes.get(api::NamespacedName{"", name}));
  if (!api::NodeAffinityTerms::require(selector.json()).allows(node->labels().json(), name)) {
    co_return invalid("no matching NodeSelectorTerms");
  }
  co_return Result<void>();
}

}  // namespace skiff::kubelet
