#include "pull_progress.hpp"

#include <fmt/format.h>

#include "skiff/api/record.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::diagnostics {
namespace {

using PullList = std::vector<runtime::PullProgress>;

Task<PullList> pulls_of_node(client::HttpClient* client, std::string node) {
  const auto response = co_await client->request(
      {.url = "/api/v1/nodes/" + http::percent_encode(node) + "/proxy/images/pulls",
       .timeout = 2s});
  if (!response || response->status != 200) co_return PullList();
  auto list = api::parse_record<api::ItemList<runtime::PullProgress>>(response->body);
  co_return list ? std::move(list->items) : PullList();
}

std::string describe_pull(const runtime::PullProgress& pull) {
  const std::string start = "is pulling its image " + pull.ref + ": ";
  if (pull.total == 0) return start + "waiting for the registry";
  if (pull.done >= pull.total) return start + "unpacking";
  return fmt::format("{}{:.1f} of {:.1f} MB", start, static_cast<double>(pull.done) / 1e6,
                     static_cast<double>(pull.total) / 1e6);
}

}  // namespace

Task<std::map<std::string, std::string>> read_pull_progress(Env env, client::HttpClient* client,
                                                            const api::Value* pods) {
  constexpr std::chrono::seconds kLongPull = 3s;
  constexpr Duration kMaxDuration = 3s;  // of all requests; nodes may be down
  const TimePoint deadline = env.clock->now() + kMaxDuration;
  std::map<std::string, PullList> nodes;
  std::map<std::string, std::string> out;
  for (const auto pod : api::corev1::PodList(*pods).items()) {
    const std::string node = pod.spec().node_name();
    const auto started = parse_clamped_time(pod.status().start_time());
    if (pod.status().phase() != "Pending" || node.empty() || !started ||
        env.clock->wall() - *started < kLongPull) {
      continue;
    }
    if (!nodes.contains(node) && env.clock->now() < deadline) {
      PullList pulls = co_await pulls_of_node(client, node);
      nodes[node] = std::move(pulls);
    }
    for (const runtime::PullProgress& pull : nodes[node]) {
      const auto needs = [&](api::corev1::Container c) { return c.image() == pull.ref; };
      if (pod.spec().init_containers().find_if(needs).is_set() ||
          pod.spec().containers().find_if(needs).is_set()) {
        out[pod.uid()] = describe_pull(pull);
      }
    }
  }
  co_return out;
}

}  // namespace skiff::diagnostics
