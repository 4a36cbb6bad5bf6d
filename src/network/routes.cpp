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

constexpr Duration kGather = 50ms;  // debounce interval
constexpr Duration kRetry = 5s;
constexpr std::uint16_t kTunnelPort = 8472;  // the default of Linux and flannel

// Returns true if a Node update affects routes.
bool concerns_routes(const ObjectPtr& before, const ObjectPtr& now) {
  if (!before || !now) return true;
  return before->uid() != now->uid() ||
         before->annotations()[kKeyAnnotation] != now->annotations()[kKeyAnnotation] ||
         (*before)["spec"]["podCIDRs"] != (*now)["spec"]["podCIDRs"] ||
         (*before)["status"]["addresses"] != (*now)["status"]["addresses"];
}

Result<KernelState> read_kernel_state(netlink::Route& route) {
  KernelState now;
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

Result<void> make_tunnel(netlink::Route& route, const LocalNode& here,
                         const std::vector<Peer>& peers) {
  const netlink::MacAddress mac = tunnel_mac(here.ranges.list.front());
  auto created = route.add_vxlan(here.tunnel, mac, kTunnelPort, tunnel_mtu(route, peers));
  if (!created && created.error().code != Code::already_exists) return created;
  SKIFF_TRY(const auto link, route.link(here.tunnel));
  // Setting the address causes a link event even if it is the same, and so another sync.
  if (link.up && link.mac == mac) return {};
  netlink::LinkChange change;
  change.up = true;
  change.mac = mac;
  return route.change_link(link.index, change);
}

Result<void> remove_routes(netlink::Route& route, const RouteChanges& work) {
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

// `peers` is null until Nodes are synced; the previous run's peers are kept meanwhile.
Result<RouteChanges> sync_wireguard(WireGuardLink& wireguard, const std::vector<Peer>* peers,
                                    const LocalNode& here, const netlink::Ranges& cluster) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const int link, wireguard.set_up(route, here.ranges));
  SKIFF_TRY(const KernelState now, read_kernel_state(route));
  RouteChanges work = plan_wireguard_routes(cluster, link, now, here);
  for (const netlink::RouteEntry& r : work.add)
    SKIFF_CHECK(peers != nullptr ? route.replace_route(r) : route.add_route(r));
  SKIFF_CHECK(remove_routes(route, work));
  SKIFF_CHECK(remove_link(route, here.tunnel));
  if (peers != nullptr) SKIFF_CHECK(wireguard.set_peers(link, wireguard_peers(*peers)));
  return work;
}

Result<RouteChanges> sync_routes(const std::vector<Peer>& peers, const LocalNode& here) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_CHECK(remove_link(route, WireGuardLink::kName));
  SKIFF_TRY(KernelState now, read_kernel_state(route));
  RouteChanges work = plan_routes(peers, now, here);
  if (!work.far.empty() && !here.ranges.empty()) {
    if (const auto created = make_tunnel(route, here, peers); !created) {
      log::warn("network", "failed to create the overlay tunnel to nodes in other subnets",
                {{"error", created.error()}});
    }
    SKIFF_TRY(now, read_kernel_state(route));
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

struct RouteController::State {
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
    auto notices = netlink::RouteMonitor::open(env.executor);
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
      const bool done = co_await reconcile_once();
      if (!done) {
        co_await env.clock->sleep_for(kRetry);
        continue;
      }
      while (!changed) co_await moved.wait();
    }
  }

  Task<bool> reconcile_once() {
    std::vector<ObjectPtr> all;
    for (const auto& [key, node] : nodes.all()) all.push_back(node);
    const LocalNode here{options.bridge, options.tunnel, local_cidrs(all, options)};
    const std::vector<Peer> peers = peers_of(all, options);
    auto work = [this, &peers, &here] {
      if (!options.wireguard) return sync_routes(peers, here);
      return sync_wireguard(wireguard, &peers, here, options.cluster_cidr);
    };
    Result<RouteChanges> done = co_await env.blocking->run(std::move(work));
    const Result<void> shown = co_await publish_key();
    if (done && !shown) done = shown.error();
    if (!done) {
      const std::string& message = done.error().message;
      if (message != failure) {
        log::warn("network", "failed to sync routes; pods on other nodes may be unreachable",
                  {{"error", done.error()}});
      }
      failure = message;
      co_return false;
    }
    failure.clear();
    report(*done);
    co_return true;
  }

  // Publishes the public key in this node's Node object, for the other nodes.
  Task<Result<void>> publish_key() {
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

  void report(const RouteChanges& work) {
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
  std::string failure;
  std::vector<std::string> far;
};

RouteController::RouteController(Env env, client::Client& client,
                                 client::InformerFactory& informers, RouteOptions options)
    : state_(std::make_unique<State>(env, client, informers, std::move(options))) {
  State* state = state_.get();
  state->nodes.add_handler([state](const ObjectPtr& before, const ObjectPtr& now) {
    if (concerns_routes(before, now)) state->change();
  });
}

RouteController::~RouteController() = default;

Task<Result<void>> RouteController::open() {
  const RouteOptions& options = state_->options;
  if (!options.wireguard) co_return Result<void>();
  auto work = [this, &options] {
    return sync_wireguard(state_->wireguard, nullptr, {options.bridge, options.tunnel, {}},
                          options.cluster_cidr);
  };
  SKIFF_CO_CHECK(co_await state_->env.blocking->run(std::move(work)));
  co_return Result<void>();
}

std::string RouteController::failure() const { return state_->failure; }

void RouteController::start(TaskGroup& group) {
  group.spawn("routes", state_->follow());
  group.spawn("changes of routes", state_->listen());
}

}  // namespace skiff::network
