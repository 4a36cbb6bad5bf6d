// Routes to other nodes' pods: direct, VXLAN or WireGuard.
#include "skiff/node/network/routes.hpp"

#include <algorithm>

#include "links.hpp"
#include "mtu.hpp"
#include "route_plan.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/merge_patch.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::network {

// This node's WireGuard link for pod traffic between nodes. Blocks; not thread-safe.
class WireGuardLink {
 public:
  static constexpr const char* kName = "skiff-wg";

  // Creates the link, its key and its addresses in `own`, where missing. Returns its index.
  Result<int> set_up(netlink::Route& route, const netlink::Ranges& own, std::uint32_t mtu);
  // Updates only changed peers, because the kernel may have learned a newer endpoint.
  Result<void> set_peers(int link, WireGuardPeers wanted);
  // In base64; "" before set_up().
  const std::string& public_key() const { return public_key_; }

 private:
  std::string public_key_;
  WireGuardPeers configured_peers_;
};

namespace {

using api::Ptr;
using api::corev1::Node;

constexpr Duration kDebounce = 50ms;
constexpr Duration kRouteRetryDelay = 5s;

// Returns true if a Node update affects routes. Each sync reads all Nodes.
bool affects_routes(const Ptr<Node>& before, const Ptr<Node>& now, std::string_view own_name) {
  const auto is_routed = [&](const Ptr<Node>& node) {
    return node && (node->name() == own_name || !node->spec().pod_cidrs().empty());
  };
  if (!is_routed(before) && !is_routed(now)) return false;
  if (!before || !now) return true;
  return before->uid() != now->uid() ||
         before->annotations()[kKeyAnnotation] != now->annotations()[kKeyAnnotation] ||
         before->annotations()[kOtherAddressesAnnotation] !=
             now->annotations()[kOtherAddressesAnnotation] ||
         before->spec().pod_cidrs() != now->spec().pod_cidrs() ||
         before->status().addresses() != now->status().addresses();
}

Result<void> make_tunnel(netlink::Route& route, const LocalNode& local) {
  constexpr std::uint32_t kInitialMtu = 1450;
  const netlink::MacAddress mac = tunnel_mac(local.ranges.list.front());
  auto created = route.add_vxlan(local.tunnel, mac, kVxlanPort, kInitialMtu);
  if (!created && created.error().code != Code::already_exists) return created;
  SKIFF_TRY(const auto link, route.link(local.tunnel));
  // Setting the address causes a link event even if it is the same, and so another sync.
  if (link.up && link.mac == mac) return {};
  return route.change_link(link.index, netlink::LinkChange{.up = true, .mac = mac});
}

Result<void> configure_tunnel(netlink::Route& route, const LocalNode& local,
                              const std::vector<Peer>& peers, const RouteChanges& changes) {
  SKIFF_TRY(const auto link, route.link(local.tunnel));
  const bool ipv6 = local.ranges.of(true) != nullptr;
  const std::uint32_t mtu = vxlan_mtu(local.underlay, changes.endpoints, ipv6);
  if (link.mtu != mtu) SKIFF_CHECK(route.change_link(link.index, {.mtu = mtu}));
  SKIFF_CHECK(assign_tunnel_addresses(route, link.index, local.ranges));
  for (const Peer& peer : peers) {
    if (std::ranges::count(changes.tunnelled, peer.range) == 0) continue;
    SKIFF_CHECK(route.set_neighbour(link.index, peer.range.address, peer.mac));
  }
  return {};
}

Result<std::string> read_other_addresses(const netlink::IpAddress& node_ip) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const KernelState kernel, read_kernel_state(route));
  return other_addresses(kernel, node_ip);
}

Result<void> remove_routes(netlink::Route& route, const RouteChanges& changes) {
  // Deleting a link deletes its routes.
  for (const netlink::RouteEntry& r : changes.remove)
    SKIFF_CHECK(ignore_error(Code::not_found, route.delete_route(r)));
  return {};
}

// Removes the link of the other mode (VXLAN or WireGuard), which an earlier run may have left.
Result<void> remove_link(netlink::Route& route, std::string_view name) {
  const auto link = route.link(name);
  return link ? route.delete_link(link->index) : Result<void>();
}

// `peers` is null until Nodes are synced; the previous run's peers are kept meanwhile.
Result<RouteChanges> sync_wireguard(WireGuardLink& wireguard, const std::vector<Peer>* peers,
                                    const LocalNode& local, const netlink::Ranges& cluster) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(KernelState kernel, read_kernel_state(route));
  const std::uint32_t mtu = pod_mtu(local.underlay, kernel, cluster.of(true) != nullptr);
  SKIFF_TRY(const int link, wireguard.set_up(route, local.ranges, mtu));
  SKIFF_TRY(kernel, read_kernel_state(route));
  RouteChanges changes = plan_wireguard_routes(cluster, link, kernel, local);
  for (const netlink::RouteEntry& r : changes.add)
    SKIFF_CHECK(peers != nullptr ? route.replace_route(r) : route.add_route(r));
  SKIFF_CHECK(remove_routes(route, changes));
  SKIFF_CHECK(remove_link(route, local.tunnel));
  if (peers != nullptr) SKIFF_CHECK(wireguard.set_peers(link, wireguard_peers(*peers)));
  return changes;
}

Result<RouteChanges> sync_routes(const std::vector<Peer>& peers, const LocalNode& local) {
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_CHECK(remove_link(route, WireGuardLink::kName));
  SKIFF_TRY(KernelState kernel, read_kernel_state(route));
  RouteChanges changes = plan_routes(peers, kernel, local);
  if (!changes.unreachable.empty() && !local.ranges.empty()) {
    if (const auto created = make_tunnel(route, local); !created) {
      log::warn("network", "failed to create the overlay tunnel to other nodes",
                {{"error", created.error()}});
    }
    SKIFF_TRY(kernel, read_kernel_state(route));
    changes = plan_routes(peers, kernel, local);
  }
  if (!changes.tunnelled.empty()) SKIFF_CHECK(configure_tunnel(route, local, peers, changes));
  SKIFF_CHECK(remove_routes(route, changes));
  for (const netlink::RouteEntry& r : changes.add) SKIFF_CHECK(route.add_route(r));
  return changes;
}

using netlink::WireGuard;

Result<WireGuard::Key> ensure_key(int link) {
  SKIFF_TRY(auto device, WireGuard::open(link));
  SKIFF_TRY(auto status, device.status());
  if (!status.public_key) {
    WireGuard::Key private_key{};
    SystemRandom().fill(private_key);
    SKIFF_CHECK(device.listen(private_key, kWireGuardPort));
    SKIFF_TRY(status, device.status());
  }
  if (!status.public_key) return Error{Code::internal, "failed to set the WireGuard private key"};
  return *status.public_key;
}

}  // namespace

Result<int> WireGuardLink::set_up(netlink::Route& route, const netlink::Ranges& own,
                                  std::uint32_t mtu) {
  const Result<void> created = route.add_wireguard(kName);
  if (!created && created.error().code != Code::already_exists) {
    return annotate(created.error(),
                    "kernel WireGuard support is required (Linux 5.6, CONFIG_WIREGUARD)");
  }
  SKIFF_TRY(const auto link, route.link(kName));
  SKIFF_TRY(const WireGuard::Key key, ensure_key(link.index));
  public_key_ = base64_encode(std::string(key.begin(), key.end()));
  if (!link.up || link.mtu != mtu) {
    const Result<void> up = route.change_link(link.index, {.up = true, .mtu = mtu});
    if (!up)
      return annotate(up.error(), fmt::format("WireGuard needs the UDP port {}", kWireGuardPort));
  }
  SKIFF_CHECK(assign_tunnel_addresses(route, link.index, own));
  return link.index;
}

Result<void> WireGuardLink::set_peers(int link, WireGuardPeers wanted) {
  SKIFF_TRY(auto device, WireGuard::open(link));
  SKIFF_TRY(const auto status, device.status());
  for (const WireGuard::Key& key : status.peers) {
    if (!wanted.contains(key)) SKIFF_CHECK(device.remove_peer(key));
  }
  for (const auto& [key, peer] : wanted) {
    const bool same = status.peers.contains(key) && configured_peers_[key] == peer;
    if (!same) SKIFF_CHECK(device.set_peer(key, peer));
  }
  configured_peers_ = std::move(wanted);
  return {};
}

struct RouteController::State {
  State(Env e, client::Client& c, client::InformerFactory& informers, RouteOptions o)
      : env(e), node_client(c), options(std::move(o)), nodes(informers), changed(env.executor) {}

  bool uses_wireguard() const { return options.underlay.encapsulation == Encapsulation::wireguard; }

  void mark_dirty() {
    dirty = true;
    changed.notify_all();
  }

  Task<void> watch_routes() {
    auto monitor = netlink::RouteMonitor::open(env.executor);
    if (!monitor) {
      log::warn("network", "failed to watch for route changes", {{"error", monitor.error()}});
      co_return;
    }
    for (;;) {
      co_await (*monitor)->next();
      mark_dirty();
      co_await env.clock->sleep_for(kDebounce);
    }
  }

  Task<void> sync_loop() {
    co_await nodes.wait_synced();
    for (;;) {
      dirty = false;
      if (!co_await reconcile_once()) {
        co_await env.clock->sleep_for(kRouteRetryDelay);
        continue;
      }
      while (!dirty) co_await changed.wait();
    }
  }

  Task<bool> reconcile_once() {
    const std::vector<Ptr<Node>> all = nodes.list();
    const LocalNode local{options.bridge, options.tunnel, local_cidrs(all, options),
                          options.underlay};
    const std::vector<Peer> peers = peers_of(all, options);
    Result<RouteChanges> done = co_await env.blocking->run([this, &peers, &local] {
      if (!uses_wireguard()) return sync_routes(peers, local);
      return sync_wireguard(wireguard, &peers, local, options.cluster_cidr);
    });
    const Result<void> published = co_await publish();
    if (done && !published) done = published.error();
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

  // Publishes the public key and the other addresses in this node's Node, for the other nodes.
  Task<Result<void>> publish() {
    std::string addresses;
    if (options.publish_other_addresses && options.underlay.node_ip) {
      SKIFF_CO_TRY(addresses, co_await env.blocking->run([this] {
        return read_other_addresses(*options.underlay.node_ip);
      }));
    }
    const Ptr<Node> own = nodes.get("", options.node_name);
    const std::string& key = wireguard.public_key();
    const auto published = own->annotations();
    if (!own ||
        (published[kKeyAnnotation] == key && published[kOtherAddressesAnnotation] == addresses)) {
      co_return Result<void>();
    }
    api::Document<Node> patch;
    api::patch_annotation(patch.edit().metadata(), kKeyAnnotation, key);
    api::patch_annotation(patch.edit().metadata(), kOtherAddressesAnnotation, addresses);
    const api::NamespacedName name = own->key();
    SKIFF_CO_CHECK(co_await node_client.patch(name, api::PatchType::merge, std::move(patch)));
    co_return Result<void>();
  }

  void report(const RouteChanges& changes) {
    for (const auto& r : changes.remove) {
      log::info("network", "route removed", {{"to", r.destination->to_string()}});
    }
    for (const auto& r : changes.add) {
      log::info("network", "pod CIDR route added",
                {{"to", r.destination->to_string()},
                 {"via", r.gateway ? r.gateway->to_string() : WireGuardLink::kName}});
    }
    if (changes.unreachable == unreachable) return;
    unreachable = changes.unreachable;
    for (const std::string& name : unreachable) {
      log::warn("network", "no route to node; its pods are unreachable", {{"node", name}});
    }
  }

  Env env;
  client::Resource<Node> node_client;
  RouteOptions options;
  client::TypedInformer<Node> nodes;
  Signal changed;
  WireGuardLink wireguard;
  bool dirty = true;
  std::string failure;
  std::vector<std::string> unreachable;
};

RouteController::RouteController(Env env, client::Client& client,
                                 client::InformerFactory& informers, RouteOptions options)
    : state_(std::make_unique<State>(env, client, informers, std::move(options))) {
  State* state = state_.get();
  state->nodes.add_handler([state](const Ptr<Node>& before, const Ptr<Node>& now) {
    if (affects_routes(before, now, state->options.node_name)) state->mark_dirty();
  });
}

RouteController::~RouteController() = default;

Task<Result<void>> RouteController::open() {
  const RouteOptions& options = state_->options;
  if (!state_->uses_wireguard()) co_return Result<void>();
  auto work = [this, &options] {
    return sync_wireguard(state_->wireguard, nullptr,
                          {options.bridge, options.tunnel, {}, options.underlay},
                          options.cluster_cidr);
  };
  SKIFF_CO_CHECK(co_await state_->env.blocking->run(std::move(work)));
  co_return Result<void>();
}

std::string RouteController::failure() const { return state_->failure; }

void RouteController::start(TaskGroup& group) {
  group.spawn("routes", state_->sync_loop());
  group.spawn("route watcher", state_->watch_routes());
}

}  // namespace skiff::network
