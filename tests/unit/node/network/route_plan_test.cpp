#include "route_plan.hpp"

#include <catch2/catch_test_macros.hpp>
#include <sstream>

#include "mtu.hpp"
#include "skiff/api/codec.hpp"

namespace route_plan_test {

using namespace skiff;
using namespace skiff::network;
using netlink::IpAddress;
using netlink::Prefix;
using netlink::RouteEntry;

namespace {

std::vector<std::string> parts_of(const std::string& text) {
  std::vector<std::string> out;
  std::istringstream in(text);
  for (std::string part; std::getline(in, part, ',');) out.push_back(part);
  return out;
}

// "name=range,range@address,address ...": "-" for an absent field.
std::vector<api::Ptr<api::corev1::Node>> nodes_of(const std::string& text) {
  std::vector<api::Ptr<api::corev1::Node>> out;
  std::istringstream words(text);
  for (std::string word; words >> word;) {
    const auto equals = word.find('=');
    const auto at = word.find('@');
    const std::string range = word.substr(equals + 1, at - equals - 1);
    const std::string address = word.substr(at + 1);
    std::string doc = R"({"metadata":{"name":")" + word.substr(0, equals) + R"("})";
    doc += R"(,"spec":{"podCIDRs":[)";
    for (const std::string& r : parts_of(range == "-" ? "" : range)) {
      doc += (doc.ends_with('[') ? "\"" : ",\"") + r + "\"";
    }
    doc += R"(]},"status":{"addresses":[{"type":"Hostname","address":"10.0.0.99"})";
    for (const std::string& a : parts_of(address == "-" ? "" : address)) {
      doc += R"(,{"type":"InternalIP","address":")" + a + R"("})";
    }
    out.emplace_back(api::Object::make(*api::parse_json(doc + "]}}")));
  }
  return out;
}

RouteOptions options() {
  RouteOptions o;
  o.node_name = "me";
  o.cluster_cidr = *netlink::Ranges::parse("10.42.0.0/16,fd00:42::/56");
  return o;
}

std::string text_of(const std::vector<Peer>& peers) {
  std::string out;
  for (const Peer& p : peers) {
    out += p.name + "=" + p.range.to_string() + "@";
    for (const IpAddress& a : p.addresses) out += (out.ends_with('@') ? "" : ",") + a.to_string();
    out += " ";
  }
  return out;
}

RouteEntry route(const char* to, const char* via, int link, std::uint8_t protocol) {
  RouteEntry r;
  r.destination = *Prefix::parse(to);
  r.gateway = *IpAddress::parse(via);
  r.interface = link;
  r.protocol = protocol;
  return r;
}

std::string text_of(const RouteChanges& work) {
  std::string out;
  const auto add = [&](const char* what, const std::vector<RouteEntry>& routes) {
    for (const RouteEntry& r : routes) {
      out += what + r.destination->to_string() + ">" + r.gateway->to_string() + "%" +
             std::to_string(r.interface) + " ";
    }
  };
  add("-", work.remove);
  add("+", work.add);
  for (const std::string& name : work.unreachable) out += "far:" + name + " ";
  return out;
}

// lo, eth0 (192.0.2.1/24), a wider net on eth1 (192.0.0.1/16), the bridge, and a link that is down.
KernelState machine() {
  KernelState kernel;
  const auto link = [&](int index, const char* name, const char* address, bool up) {
    netlink::Link l;
    l.index = index;
    l.name = name;
    l.up = up;
    kernel.links.push_back(l);
    kernel.addresses.push_back({index, *Prefix::parse(address)});
  };
  link(1, "lo", "127.0.0.1/8", true);
  link(2, "eth0", "192.0.2.1/24", true);
  link(3, "eth1", "192.0.0.1/16", true);
  link(4, "skiff0", "10.42.0.1/24", true);
  link(5, "eth2", "198.51.100.1/24", false);
  kernel.addresses.push_back({2, *Prefix::parse("fd00::1/64")});
  return kernel;
}

}  // namespace

TEST_CASE("which nodes need routes") {
  struct Row {
    const char* nodes;
    const char* want;
  };
  const Row rows[] = {
      {"", ""},
      {"me=10.42.0.0/24@192.0.2.1", ""},
      {"a=10.42.1.0/24@192.0.2.2 me=10.42.0.0/24@192.0.2.1", "a=10.42.1.0/24@192.0.2.2 "},
      {"b=10.42.2.0/24@192.0.2.3 a=10.42.1.0/24@192.0.2.2",
       "a=10.42.1.0/24@192.0.2.2 b=10.42.2.0/24@192.0.2.3 "},
      // Not known yet.
      {"a=-@192.0.2.2 b=10.42.1.0/24@- c=fd00::/64@192.0.2.4", ""},
      // Both families: the addresses of the range's family come first.
      {"a=10.42.1.0/24,fd00:42:0:1::/64@192.0.2.2,fd00::2",
       "a=10.42.1.0/24@192.0.2.2,fd00::2 a=fd00:42:0:1::/64@fd00::2,192.0.2.2 "},
      {"d=10.42.3.0/24@fd00::2", "d=10.42.3.0/24@fd00::2 "},
      {"a=ten@192.0.2.2 b=10.42.1.0/24@here", ""},
      // Host bits in a range are cleared.
      {"a=10.42.1.7/24@192.0.2.2", "a=10.42.1.0/24@192.0.2.2 "},
      // Ranges that overlap this node's or an earlier node's are ignored.
      {"a=10.42.0.0/24@192.0.2.2 me=10.42.0.0/24@192.0.2.1", ""},
      {"a=10.42.0.128/25@192.0.2.2 me=10.42.0.0/24@192.0.2.1", ""},
      {"a=10.42.1.0/24@192.0.2.2 b=10.42.1.0/24@192.0.2.3", "a=10.42.1.0/24@192.0.2.2 "},
      {"a=0.0.0.0/0@192.0.2.2 b=10.0.0.0/8@192.0.2.3 c=10.43.0.0/24@192.0.2.4", ""},
  };
  for (const Row& row : rows) {
    INFO(row.nodes);
    CHECK(text_of(peers_of(nodes_of(row.nodes), options())) == row.want);
  }
}

TEST_CASE("routes follow the nodes") {
  struct Row {
    const char* nodes;
    std::vector<RouteEntry> routes;
    const char* want;
  };
  const char* to = "10.42.1.0/24";
  const Row rows[] = {
      {"", {}, ""},
      {"a=10.42.1.0/24@192.0.2.2", {}, "+10.42.1.0/24>192.0.2.2%2 "},
      {"a=10.42.1.0/24@192.0.9.2", {}, "+10.42.1.0/24>192.0.9.2%3 "},
      {"a=10.42.1.0/24@192.0.2.2", {route(to, "192.0.2.2", 2, kRouteProtocol)}, ""},
      // The node moved, or its link did.
      {"a=10.42.1.0/24@192.0.2.3",
       {route(to, "192.0.2.2", 2, kRouteProtocol)},
       "-10.42.1.0/24>192.0.2.2%2 +10.42.1.0/24>192.0.2.3%2 "},
      {"a=10.42.1.0/24@192.0.2.2",
       {route(to, "192.0.2.2", 3, kRouteProtocol)},
       "-10.42.1.0/24>192.0.2.2%3 +10.42.1.0/24>192.0.2.2%2 "},
      // Gone.
      {"", {route(to, "192.0.2.2", 2, kRouteProtocol)}, "-10.42.1.0/24>192.0.2.2%2 "},
      // Routes that skiff did not create are left alone.
      {"", {route(to, "192.0.2.2", 2, 0), route("10.42.2.0/24", "192.0.2.2", 2, 2)}, ""},
      {"a=10.42.1.0/24@192.0.2.2", {route(to, "192.0.2.9", 2, 0)}, ""},
      {"a=10.42.1.0/24@192.0.2.2",
       {route(to, "192.0.2.9", 2, 0), route(to, "192.0.2.2", 2, kRouteProtocol)},
       "-10.42.1.0/24>192.0.2.2%2 "},
      // On no link, on one that is down, behind the bridge, on this machine.
      {"a=10.42.1.0/24@203.0.113.2", {}, "far:a "},
      {"a=10.42.1.0/24@198.51.100.2", {}, "far:a "},
      {"a=10.42.1.0/24@10.42.0.7", {}, "far:a "},
      {"a=10.42.1.0/24@127.0.0.2", {}, "far:a "},
      {"a=10.42.1.0/24@192.0.2.1", {}, "far:a "},
      // Each family needs its own gateway, or else the tunnel.
      {"a=10.42.1.0/24,fd00:42:0:1::/64@192.0.2.2,fd00::2",
       {},
       "+10.42.1.0/24>192.0.2.2%2 +fd00:42:0:1::/64>fd00::2%2 "},
      {"a=10.42.1.0/24,fd00:42:0:1::/64@192.0.2.2", {}, "+10.42.1.0/24>192.0.2.2%2 far:a "},
  };
  for (const Row& row : rows) {
    INFO(row.nodes);
    KernelState kernel = machine();
    kernel.routes = row.routes;
    CHECK(text_of(plan_routes(peers_of(nodes_of(row.nodes), options()), kernel,
                              {"skiff0", "veth-skiff-vx", {*Prefix::parse("10.42.0.0/24")}})) ==
          row.want);
  }
}

TEST_CASE("nodes behind a router are reached by the tunnel") {
  KernelState kernel = machine();
  netlink::Link tunnel;
  tunnel.index = 9;
  tunnel.name = "veth-skiff-vx";
  tunnel.up = true;
  kernel.links.push_back(tunnel);
  const LocalNode local{"skiff0", "veth-skiff-vx", {*Prefix::parse("10.42.0.0/24")}};
  const auto plan = [&](const char* nodes) {
    return plan_routes(peers_of(nodes_of(nodes), options()), kernel, local);
  };
  const RouteChanges work = plan("a=10.42.1.0/24@203.0.113.2 b=10.42.2.0/24@192.0.2.2");
  CHECK(text_of(work) == "+10.42.1.0/24>10.42.1.0%9 +10.42.2.0/24>192.0.2.2%2 ");
  CHECK(work.add[0].tunnel->to_string() == "203.0.113.2");
  CHECK(work.add[0].source->to_string() == "10.42.0.1");
  CHECK(work.tunnelled == std::vector<Prefix>{*Prefix::parse("10.42.1.0/24")});
  // IPv6 is encapsulated in IPv4 if the nodes have only IPv4 addresses.
  kernel.addresses.push_back({4, *Prefix::parse("fd00:42::1/64")});
  const LocalNode both{"skiff0", "veth-skiff-vx",
                       *netlink::Ranges::parse("10.42.0.0/24,fd00:42::/64")};
  const auto mixed = plan_routes(
      peers_of(nodes_of("a=10.42.1.0/24,fd00:42:0:1::/64@192.0.2.2"), options()), kernel, both);
  CHECK(text_of(mixed) == "+10.42.1.0/24>192.0.2.2%2 +fd00:42:0:1::/64>fd00:42:0:1::%9 ");
  CHECK(mixed.add[1].tunnel->to_string() == "192.0.2.2");
  // Never to this machine itself.
  CHECK(text_of(plan("a=10.42.1.0/24@192.0.2.1")) == "far:a ");
  CHECK(text_of(plan("a=10.42.1.0/24@10.42.0.7")) == "far:a ");
  // The node has become on-link.
  kernel.routes = work.add;
  CHECK(text_of(plan("a=10.42.1.0/24@192.0.2.3")) ==
        "-10.42.1.0/24>10.42.1.0%9 -10.42.2.0/24>192.0.2.2%2 +10.42.1.0/24>192.0.2.3%2 ");
}

TEST_CASE("WireGuard's peers are the nodes with a key, each with all its ranges") {
  auto nodes = nodes_of(
      "a=10.42.1.0/24,fd00:42:0:1::/64@192.0.2.1 b=10.42.2.0/24@192.0.2.2 "
      "c=10.42.3.0/24@192.0.2.3");
  const auto publish_key = [](api::Ptr<api::corev1::Node>& node, const std::string& key) {
    api::Value doc = node->json();
    doc.member("metadata").member("annotations").set(kKeyAnnotation, key);
    node = api::Ptr<api::corev1::Node>(api::Object::make(doc));
  };
  publish_key(nodes[0], std::string(42, 'B') + "A=");
  publish_key(nodes[1], "c2hvcnQ=");
  const WireGuardPeers peers = wireguard_peers(peers_of(nodes, options()));
  REQUIRE(peers.size() == 1);
  CHECK(peers.begin()->second.address.to_string() == "192.0.2.1");
  CHECK(peers.begin()->second.ranges.size() == 2);
}

TEST_CASE("with WireGuard, the cluster route is kept and plain routes are removed") {
  const auto cluster = *netlink::Ranges::parse("10.42.0.0/16");
  const LocalNode local{"skiff0", "veth-skiff-vx", *netlink::Ranges::parse("10.42.0.0/24")};
  const RouteEntry plain{.destination = *Prefix::parse("10.42.1.0/24"), .protocol = kRouteProtocol};
  KernelState kernel;
  kernel.routes = plan_wireguard_routes(cluster, 7, kernel, local).add;
  kernel.routes.push_back(plain);
  kernel.addresses.push_back({3, *Prefix::parse("10.42.0.1/24")});
  const RouteChanges work = plan_wireguard_routes(cluster, 7, kernel, local);
  CHECK(work.remove == std::vector{plain});
  REQUIRE(work.add.size() == 1);
  CHECK(work.add.front().source == *IpAddress::parse("10.42.0.1"));
  kernel.routes = work.add;
  CHECK(plan_wireguard_routes(cluster, 7, kernel, local) == RouteChanges());
}

TEST_CASE("a link without neighbors, or a forced tunnel, gets no direct routes") {
  const auto peers = peers_of(nodes_of("a=10.42.1.0/24@192.0.2.2"), options());
  LocalNode local{"skiff0", "veth-skiff-vx", {*Prefix::parse("10.42.0.0/24")}};
  KernelState kernel = machine();
  kernel.links[1].no_arp = true;
  CHECK(text_of(plan_routes(peers, kernel, local)) == "far:a ");
  local.underlay.encapsulation = Encapsulation::vxlan;
  CHECK(text_of(plan_routes(peers, machine(), local)) == "far:a ");
}

TEST_CASE("the pods' MTU follows the link of the node IP") {
  KernelState kernel = machine();
  kernel.links[1].mtu = 9000;
  kernel.links[2].mtu = 1280;
  kernel.links[2].no_arp = true;
  const IpAddress ethernet = *IpAddress::parse("192.0.2.1"), vpn = *IpAddress::parse("192.0.0.1");
  CHECK(pod_mtu({}, kernel, false) == 1500);
  CHECK(pod_mtu({Encapsulation::automatic, ethernet, 0}, kernel, false) == 9000);
  CHECK(pod_mtu({Encapsulation::vxlan, ethernet, 0}, kernel, false) == 8950);
  CHECK(pod_mtu({Encapsulation::wireguard, ethernet, 1400}, kernel, false) == 1320);
  CHECK(pod_mtu({Encapsulation::automatic, vpn, 0}, kernel, false) == 1230);
  CHECK(pod_mtu({Encapsulation::automatic, vpn, 0}, kernel, true) == 1280);
}

TEST_CASE("only a server's node gives the server other addresses") {
  api::Value node = nodes_of("a=-@10.0.0.1,10.0.0.2")[0]->json();
  const std::vector<IpAddress> servers{*IpAddress::parse("10.0.0.2")};
  CHECK(aliases_of_server(api::corev1::Node(node), servers).empty());
  node.member("metadata").member("labels").set("node-role.kubernetes.io/control-plane", "");
  CHECK(aliases_of_server(api::corev1::Node(node), servers).size() == 1);
}

}  // namespace route_plan_test
