#include "skiff/node/network/host_firewall.hpp"

#include <set>

#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/nft_drift.hpp"

namespace skiff::network {

using api::corev1::Node;

struct HostFirewall::State {
  Env env;
  client::TypedInformer<Node> nodes;
  std::string node_name;
  firewall::PodTraffic traffic;
  bool nftables;
  std::set<firewall::Backend> failing{};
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

  Task<void> configure(firewall::Backend backend) {
    const Result<void> done = co_await env.blocking->run(
        [backend, traffic = current_traffic()] { return firewall::configure(backend, traffic); });
    if (done) {
      failing.erase(backend);
    } else if (failing.insert(backend).second) {
      log::warn("network", "failed to allow pod traffic in iptables", {{"error", done.error()}});
    }
  }

  Task<void> watch_ruleset() {
    // skiff's own transactions also cause checks. This limits them to one in three seconds.
    constexpr std::size_t kAssumedRules = 5000;
    watcher.postpone();  // after a restart of this task
    for (;;) {
      const nft::Check check = co_await watcher.next();
      if (check != nft::Check::contents) continue;
      co_await configure(firewall::Backend::nft);
      watcher.checked(kAssumedRules, "");
    }
  }

  // iptables-legacy has no generation number.
  Task<void> watch_legacy() {
    for (;;) {
      co_await configure(firewall::Backend::legacy);
      co_await env.clock->sleep_for(10s);
    }
  }
};

HostFirewall::HostFirewall(Env env, client::InformerFactory& informers, std::string node_name,
                           firewall::PodTraffic traffic, bool nftables)
    : state_(new State{env, client::TypedInformer<Node>(informers), std::move(node_name),
                       std::move(traffic), nftables}) {
  state_->nodes.add_handler(
      [state = state_.get()](const api::Ptr<Node>& before, const api::Ptr<Node>& node) {
        if (before->status().addresses() != node->status().addresses()) state->watcher.postpone();
      });
}

HostFirewall::~HostFirewall() = default;

void HostFirewall::start(TaskGroup& group) {
  group.spawn("iptables-legacy watcher", state_->watch_legacy());
  if (!state_->nftables) return;
  group.spawn("host firewall watcher", state_->watch_ruleset());
}

}  // namespace skiff::network
