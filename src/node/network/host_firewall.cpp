#include "skiff/node/network/host_firewall.hpp"

#include <set>

#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/merge_patch.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/nft_drift.hpp"

namespace skiff::network {

using api::corev1::Node;

struct HostFirewall::State {
  Env env;
  client::Resource<Node> node_client;
  client::TypedInformer<Node> nodes;
  std::string node_name;
  firewall::PodTraffic traffic;
  bool nftables;
  Signal changed;  // the report or the Node
  std::optional<firewall::Report> report;
  nft::RulesetWatcher watcher{env};

  // Adds the other nodes' internal IPs. Virtual nodes send no packets.
  firewall::PodTraffic current_traffic() const {
    std::set<netlink::IpAddress> addresses;
    for (const api::Ptr<Node>& node : nodes.all()) {
      if (node->name() == node_name || wellknown::is_virtual(node->json())) continue;
      for (const auto entry : node->status().addresses()) {
        const auto address = netlink::IpAddress::parse(entry.address());
        if (address && entry.type() == "InternalIP") addresses.insert(*address);
      }
    }
    firewall::PodTraffic out = traffic;
    out.nodes.assign(addresses.begin(), addresses.end());
    return out;
  }

  // What must be allowed also depends on the routes to other nodes.
  Task<void> watch_routes() {
    const auto monitor = netlink::RouteMonitor::open(env.executor);
    while (monitor) {
      co_await (*monitor)->next();
      co_await env.clock->sleep_for(3s);
      watcher.postpone();
    }
  }

  Task<void> watch_ruleset() {
    // skiff's own transactions also cause inspections. This limits them to one in three seconds.
    constexpr std::size_t kMinSize = 5000;
    watcher.postpone();  // after a restart of this task
    for (;;) {
      const nft::Check check = co_await watcher.next();
      if (check != nft::Check::contents) continue;
      Result<firewall::Report> found = co_await env.blocking->run(
          [traffic = current_traffic()] { return firewall::configure(traffic); });
      watcher.checked(std::max(kMinSize, found ? found->rules : 0), "");
      if (!found) {
        log::warn("network", "failed to inspect the host firewall", {{"error", found.error()}});
        continue;
      }
      const std::string previous = report ? report->problem : "";
      if (found->problem != previous && found->problem.empty()) {
        log::info("network", "the host firewall no longer blocks pod traffic");
      } else if (found->problem != previous) {
        log::error("network", found->problem, {{"run", found->command}});
      }
      report = std::move(*found);
      changed.notify_all();
    }
  }

  // iptables-legacy has no generation number.
  Task<void> watch_legacy() {
    for (bool failed = false;;) {
      const Result<void> done = co_await env.blocking->run(
          [traffic = current_traffic()] { return firewall::configure_legacy(traffic); });
      if (!done && !failed) {
        log::warn("network", "failed to allow pod traffic in iptables-legacy",
                  {{"error", done.error()}});
      }
      failed = !done;
      co_await env.clock->sleep_for(10s);
    }
  }

  // Returns the patch that makes the Node match the report, unless it does.
  std::optional<api::Document<Node>> patch() const {
    const api::Ptr<Node> node = nodes.get("", node_name);
    std::optional<api::Document<Node>> patch;
    if (!node || !report) return patch;
    for (const auto& [key, text] : {std::pair(kFirewallProblemAnnotation, report->problem),
                                    std::pair(kFirewallCommandAnnotation, report->command)}) {
      if (node->annotations()[key] == text) continue;
      if (!patch) patch.emplace();
      api::patch_annotation(patch->edit().metadata(), key, text);
    }
    return patch;
  }

  Task<void> publish() {
    const api::NamespacedName key{"", node_name};
    for (;;) {
      while (!patch()) co_await changed.wait();
      const auto done = co_await node_client.patch(key, api::PatchType::merge, *patch());
      if (!done) log::debug("network", "failed to annotate the Node", {{"error", done.error()}});
      const Duration pause = done ? 1s : 10s;
      co_await env.clock->sleep_for(pause);
    }
  }
};

HostFirewall::HostFirewall(Env env, client::Client& client, client::InformerFactory& informers,
                           std::string node_name, firewall::PodTraffic traffic, bool nftables)
    : state_(new State{env, client::Resource<Node>(client), client::TypedInformer<Node>(informers),
                       std::move(node_name), std::move(traffic), nftables, Signal(env.executor),
                       std::nullopt}) {
  state_->nodes.add_handler(
      [state = state_.get()](const api::Ptr<Node>& before, const api::Ptr<Node>& node) {
        if (before->status().addresses() != node->status().addresses()) state->watcher.postpone();
        if (node && node->name() == state->node_name) state->changed.notify_all();
      });
}

HostFirewall::~HostFirewall() = default;

void HostFirewall::start(TaskGroup& group) {
  group.spawn("iptables-legacy watcher", state_->watch_legacy());
  if (!state_->nftables) return;
  group.spawn("host firewall watcher", state_->watch_ruleset());
  group.spawn("host firewall route watcher", state_->watch_routes());
  group.spawn("host firewall status", state_->publish());
}

}  // namespace skiff::network
