#include "image_collector.hpp"

#include <filesystem>

#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/program/commands/cluster_images.hpp"

namespace skiff::localcluster {
namespace {

constexpr Duration kCollectionInterval = 3s;

using IndexTimes = std::vector<std::filesystem::file_time_type>;

// Changes whenever an image does, so that an idle cluster gets no requests.
IndexTimes image_index_times(const cmdutil::LocalCluster& cluster,
                             const std::set<std::string>& nodes) {
  IndexTimes out;
  for (const std::string& node : nodes) {
    std::error_code ec;
    out.push_back(std::filesystem::last_write_time(cluster.file(node + "/images/index.json"), ec));
  }
  return out;
}

}  // namespace

Task<void> collect_replaced_images(Env env, cmdutil::LocalCluster cluster,
                                   client::HttpClient* client,
                                   const std::set<std::string>* running) {
  IndexTimes seen;
  Backoff backoff(kCollectionInterval, 20s);
  for (TimePoint due = TimePoint::max();; co_await env.clock->sleep_for(kCollectionInterval)) {
    if (IndexTimes times = image_index_times(cluster, *running); times != seen) {
      // The delay lets a kubelet that has just resolved the old image create its container.
      seen = std::move(times);
      backoff.reset();
      due = env.clock->now();
      continue;
    }
    if (env.clock->now() < due) continue;
    std::vector<std::string> nodes(running->begin(), running->end());
    std::ranges::sort(nodes, std::greater(), cmdutil::node_number);
    const Result<commands::PruneResult> pruned =
        co_await commands::prune_cluster_images(client, nodes, commands::PruneScope::replaced);
    due = pruned && !pruned->any_in_use ? TimePoint::max() : env.clock->now() + backoff.next();
    if (!pruned) {
      log::warn("up", "failed to remove replaced images; retrying", {{"error", pruned.error()}});
      continue;
    }
    for (const runtime::Image& image : pruned->removed) {
      log::info("up", "removed a replaced image", {{"id", image.id}});
    }
  }
}

}  // namespace skiff::localcluster
