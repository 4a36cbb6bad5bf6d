// Routes to other nodes' pods: direct, VXLAN or WireGuard.
#include "skiff/network/routes.hpp"

#include <algorithm>

#include "links.hpp"
#include "route_plan.hpp"
#include "skiff/base/log.hpp"
#include "wireguard_link.hpp"

namespace skiff::network {
namespace {

using api::ObjectPtr;

constexpr Duration kGather = 50ms;  // changes of routes come in flocks
constexpr Duration kRetry = 5s;
constexpr std::uint16_t kTunnelPort = 8472;  // what Linux and flannel use

// What a former look and this one have to say differ only in what matters here.
bool concerns_routes(const ObjectPtr& before, const ObjectPtr& now) {
  if (!before || !now) return true;
  return before->uid() != now->uid() ||
         before->annotations()[kKeyAnnotation] != now->annotations()[kKeyAnnotation] ||
         (*before)["spec"]["podCIDRs"] != (*now)["spec"]["podCIDRs"] ||
         (*before)["status"]["addresses"] != (*now)["status"]["addresses"];
}

Result<Surroundings> look_around(netlink::Route& route) {
  Surroundings now;
  SKIFF_TRY(now.links, route.links());
  SKIFF_TRY(now.addresses, route.addresses());
  SKIFF_TRY(now.routes, route.routes());
  return now;
}

// Subtracts the encapsulation overhead: IP, UDP, VXLAN and Ethernet headers.
std::uint32_t tunnel_mtu(netlink::Route& route, const std::vector<Peer>& peers) {
  constexpr std::uint32_t kAroundV4 = 50, kAroundV6 = 70;
  const bool v6 = std::ranges::any_of(peers, [](const Peer& p) {
    return std::ranges::all_of(p.addresses, &netlink::IpAddress::v6);
  });
  return uplink_mtu(route) - (v6 ? kAroundV6 : kAroundV4);
}

Result<void> make_tunnel(netlink::Route& route, const Here& here, const std::vector<Peer>& peers) {
  const netlink::MacAddress mac = tunnel_mac(here.ranges.list.front());
  auto made = route.add_vxlan(here.tunnel, mac, kTunnelPort, tunnel_mtu(route, peers));
  if (!made && made.error().code != Code::already_exists) return made;
  SKIFF_TRY(const auto link, route.link(here.tunnel));
  netlink::LinkChange change;
  change.up = true;
  change.mac = mac;
  return route.change_link(link.index, change);
}

Result<void> remove_routes(netlink::Route& route, const RouteWork& work) {
  for (const netlink::RouteEntry& r : work.remove) {
    const Result<void> gone = route.delete_route(r);
    // A link takes its routes along.
    if (!gone && gone.error().code != Code::not_found) return gone.error();
  }
  return {};
}

// That of the other way between nodes, which a former run has used.
Result<void> remove_link(netlink::Route& route, std::string_view name) {
  const auto link = route.link(name);
  return link ? route.delete_link(link->index) : Result<void>();
}

// `peers` is null while the Nodes are not known: those of the last run stay.
Result<RouteWork> bring_about_encrypted(WireGuardLink& wireguard, const std::vector<Peer>* peers,
                                        const Here& here, const netlink::Ranges& cluster) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const int link, wireguard.set_up(route, here.ranges));
  SKIFF_TRY(const Surroundings now, look_around(route));
  RouteWork work = plan_wireguard_routes(cluster, link, now, here);
  for (const netlink::RouteEntry& r : work.add)
    SKIFF_CHECK(peers != nullptr ? route.replace_route(r) : route.add_route(r));
  SKIFF_CHECK(remove_routes(route, work));
  SKIFF_CHECK(remove_link(route, here.tunnel));
  if (peers != nullptr) SKIFF_CHECK(wireguard.set_peers(link, wireguard_peers(*peers)));
  return work;
}

Result<RouteWork> bring_about(const std::vector<Peer>& peers, const Here& here) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_CHECK(remove_link(route, WireGuardLink::kName));
  SKIFF_TRY(Surroundings now, look_around(route));
  RouteWork work = plan_routes(peers, now, here);
  if (!work.far.empty() && !here.ranges.empty()) {
    if (const auto made = make_tunnel(route, here, peers); !made) {
      log::warn("network", "failed to create the overlay tunnel to nodes in other subnets",
                {{"error", made.error()}});
    }
    SKIFF_TRY(now, look_around(route));
    work = plan_routes(peers, now, here);
  }
  if (!work.tunnelled.empty()) {
    SKIFF_TRY(const auto link, route.link(here.tunnel));
    for (const Peer& peer : peers) {
      const bool behind = std::ranges::find(work.tunnelled, peer.range) != work.tunnelled.end();
      if (behind) SKIFF_CHECK(route.set_neighbour(link.index, peer.range.address, peer.mac));
    }
  }
  SKIFF_CHECK(remove_routes(route, work));
  for (const netlink::RouteEntry& r : work.add) SKIFF_CHECK(route.add_route(r));
  return work;
}

}  // namespace

struct Routes::State {
  State(Env e, client::Client& c, client::InformerFactory& informers, RouteOptions o)
      : env(e),
        client(c),
        options(std::move(o)),
        nodes(informers.get(client::resources::kNodes)),
        moved(env.executor) {}

  void change() {
    changed = true;
    moved.notify_all();
  }

  Task<void> listen() {
    auto notices = netlink::RouteNotices::open(env.executor);
    if (!notices) {
      log::warn("network", "failed to watch for route changes", {{"error", notices.error()}});
      co_return;
    }
    for (;;) {
      co_await (*notices)->next();
      change();
      co_await env.clock->sleep_for(kGather);
    }
  }

  Task<void> follow() {
    co_await nodes.wait_synced();
    for (;;) {
      changed = false;
      const bool done = co_await look();
      if (!done) {
        co_await env.clock->sleep_for(kRetry);
        continue;
      }
      while (!changed) co_await moved.wait();
    }
  }

  Task<bool> look() {
    std::vector<ObjectPtr> all;
    for (const auto& [key, node] : nodes.all()) all.push_back(node);
    const Here here{options.bridge, options.tunnel, own_ranges(all, options)};
    const std::vector<Peer> peers = peers_of(all, options);
    auto work = [this, &peers, &here] {
      if (!options.wireguard) return bring_about(peers, here);
      return bring_about_encrypted(wireguard, &peers, here, options.cluster_cidr);
    };
    Result<RouteWork> done = co_await env.blocking->run(std::move(work));
    const Result<void> shown = co_await show_key();
    if (done && !shown) done = shown.error();
    if (!done) {
      const std::string& message = done.error().message;
      if (message != trouble) {
        log::warn("network", "failed to sync routes; pods on other nodes may be unreachable",
                  {{"error", done.error()}});
      }
      trouble = message;
      co_return false;
    }
    trouble.clear();
    tell(*done);
    co_return true;
  }

  // In this node's Node, where the others find it.
  Task<Result<void>> show_key() {
    const ObjectPtr own = nodes.get("", options.node_name);
    const std::string& key = wireguard.public_key();
    if (!own || own->annotations()[kKeyAnnotation].as_string() == key) co_return Result<void>();
    api::Value patch;
    patch.member("metadata")
        .member("annotations")
        .set(kKeyAnnotation, key.empty() ? api::Value() : api::Value(key));
    const client::Ref ref = client::resources::kNodes.at(own->key());
    SKIFF_CO_CHECK(co_await client.patch(ref, api::PatchType::merge, std::move(patch)));
    co_return Result<void>();
  }

  void tell(const RouteWork& work) {
    for (const auto& r : work.remove) {
      log::info("network", "route removed", {{"to", r.destination->to_string()}});
    }
    for (const auto& r : work.add) {
      log::info("network", "pod CIDR route added",
                {{"to", r.destination->to_string()},
                 {"via", r.gateway ? r.gateway->to_string() : WireGuardLink::kName}});
    }
    if (work.far == far) return;
    far = work.far;
    for (const std::string& name : far) {
      log::warn("network", "no route to node; its pods are unreachable", {{"node", name}});
    }
  }

  Env env;
  client::Client& client;
  RouteOptions options;
  client::Informer& nodes;
  Signal moved;
  WireGuardLink wireguard;
  bool changed = true;
  std::string trouble;
  std::vector<std::string> far;
};

Routes::Routes(Env env, client::Client& client, client::InformerFactory& informers,
               RouteOptions options)
    : state_(std::make_unique<State>(env, client, informers, std::move(options))) {
  State* state = state_.get();
  state->nodes.add_handler([state](const ObjectPtr& before, const ObjectPtr& now) {
    if (concerns_routes(before, now)) state->change();
  });
}

Routes::~Routes() = default;

Task<Result<void>> Routes::open() {
  const RouteOptions& options = state_->options;
  if (!options.wireguard) co_return Result<void>();
  auto work = [this, &options] {
    return bring_about_encrypted(state_->wireguard, nullptr, {options.bridge, options.tunnel, {}},
                                 options.cluster_cidr);
  };
  SKIFF_CO_CHECK(co_await state_->env.blocking->run(std::move(work)));
  co_return Result<void>();
}

void Routes::start(TaskGroup& group) {
  group.spawn("routes", state_->follow());
  group.spawn("changes of routes", state_->listen());
}

}  // namespace skiff::network
