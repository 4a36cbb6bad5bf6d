#include "node_labels.hpp"

#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::localcluster {

using api::Value;

Task<Result<void>> apply_labels(client::HttpClient* client, std::vector<cmdutil::NodeLabel> before,
                                cmdutil::LocalClusterSettings after) {
  std::map<std::int64_t, Value> changes;  // by node; null removes a label
  for (const auto* labels : {&before, &after.labels}) {
    for (const cmdutil::NodeLabel& label : *labels) {
      if (label.node > after.nodes) continue;
      changes[label.node].set(label.key, labels == &before ? Value() : Value(label.value));
    }
  }
  for (const auto& [node, labels] : changes) {
    api::Document<api::corev1::Node> patch;
    patch.edit().metadata().set_labels(api::MapView<std::string>(labels));
    const client::Ref ref = client::resources::kNodes.at("", cmdutil::node_name(node));
    const auto patched = co_await client->patch(ref, api::PatchType::merge, patch.json());
    if (!patched) co_return annotate(patched.error(), "--labels");
  }
  co_return Result<void>();
}

Task<void> restore_labels(Env env, cmdutil::LocalCluster cluster, client::HttpClient* client,
                          std::string node) {
  for (Backoff backoff(1s, 1min);; co_await env.clock->sleep_for(backoff.next())) {
    Result<cmdutil::LocalClusterSettings> settings = cluster.settings();
    if (!settings) continue;
    std::erase_if(settings->labels,
                  [&](const auto& label) { return cmdutil::node_name(label.node) != node; });
    const Result<void> applied = co_await apply_labels(client, {}, std::move(*settings));
    if (applied || applied.error().code == Code::not_found) co_return;
    log::warn("up", "failed to label a node", {{"node", node}, {"error", applied.error()}});
  }
}

}  // namespace skiff::localcluster
