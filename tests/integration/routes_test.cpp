// Routes between nodes on a real kernel, in a machine made of network namespaces.
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>

#include "network_fixture.hpp"
#include "skiff/api/client/informer.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/node/network/routes.hpp"
#include "support/fake_client.hpp"

using namespace skiff;
using lab::Namespace;
using netlink::Prefix;

TEST_CASE("routes to other nodes' pods are created and repaired") {
  if (const auto reason = lab::skip_reason(); !reason.empty()) SKIP(reason);
  const auto home = Namespace::enter_fresh();
  lab::World world;
  auto route = netlink::Route::open();
  REQUIRE(route.has_value());
  netlink::VethPair uplink;
  uplink.name = "uplink1";
  uplink.peer_name = "uplink2";
  REQUIRE(route->add_veth(uplink).has_value());
  netlink::LinkChange up;
  up.up = true;
  const auto here = route->link("uplink1");
  REQUIRE(here.has_value());
  REQUIRE(route->add_address(here->index, *Prefix::parse("192.0.2.1/24")).has_value());
  REQUIRE(route->change_link(route->link("uplink2")->index, up).has_value());
  REQUIRE(route->change_link(here->index, up).has_value());

  const auto make = [&](const char* to, const char* via, std::uint8_t protocol) {
    netlink::RouteEntry r;
    r.destination = *Prefix::parse(to);
    r.gateway = *netlink::IpAddress::parse(via);
    r.interface = here->index;
    r.protocol = protocol;
    return r;
  };
  REQUIRE(route->add_route(make("10.42.8.0/24", "192.0.2.8", 0)).has_value());
  REQUIRE(route->add_route(make("10.42.9.0/24", "192.0.2.9", network::kRouteProtocol)).has_value());

  test::FakeClient api{world.env};
  client::InformerFactory informers{world.env, api};
  network::RouteOptions options;
  options.node_name = "me";
  options.cluster_cidr = *Prefix::parse("10.42.0.0/16");
  network::RouteController routes(world.env, api, informers, options);
  TaskGroup group{world.io.get_executor()};
  routes.start(group);
  informers.start(group);

  const auto have = [&] {
    std::string out;
    for (const auto& r : *route->routes()) {
      if (r.gateway) out += r.destination->to_string() + ">" + r.gateway->to_string() + " ";
    }
    return out;
  };
  const auto wait_for_routes = [&](const std::string& wanted) {
    for (int i = 0; i < 1000 && have() != wanted; ++i) {
      world.io.restart();
      world.io.run_for(10ms);
    }
    return have();
  };
  const auto put = [&](const std::string& name, const std::string& range, const std::string& ip) {
    auto object =
        *api::parse_yaml(fmt::format("{{metadata: {{name: {}}}, spec: {{podCIDRs: [{}]}}, "
                                     "status: {{addresses: [{{type: InternalIP, address: {}}}]}}}}",
                                     name, range, ip));
    REQUIRE(api.create_now(client::resources::kNodes.at("", name), std::move(object)).has_value());
  };
  const std::string others = "10.42.8.0/24>192.0.2.8 ";
  CHECK(wait_for_routes(others) == others);  // stale routes were removed
  put("me", "10.42.0.0/24", "192.0.2.1");
  put("a", "10.42.1.0/24", "192.0.2.2");
  put("far", "10.42.2.0/24", "198.51.100.2");
  put("b", "10.42.8.0/24", "192.0.2.3");  // already routed by the administrator
  const std::string both = "10.42.1.0/24>192.0.2.2 " + others;
  CHECK(wait_for_routes(both) == both);
  // Routes are repaired after a manual deletion, and after the link goes down.
  REQUIRE(route->delete_route(make("10.42.1.0/24", "192.0.2.2", 0)).error().code ==
          Code::not_found);
  REQUIRE(
      route->delete_route(make("10.42.1.0/24", "192.0.2.2", network::kRouteProtocol)).has_value());
  CHECK(wait_for_routes(both) == both);
  netlink::LinkChange down;
  down.up = false;
  REQUIRE(route->change_link(here->index, down).has_value());
  CHECK(wait_for_routes("").empty());
  REQUIRE(route->change_link(here->index, up).has_value());
  CHECK(wait_for_routes("10.42.1.0/24>192.0.2.2 10.42.8.0/24>192.0.2.3 ") ==
        "10.42.1.0/24>192.0.2.2 10.42.8.0/24>192.0.2.3 ");
  REQUIRE(api.remove_now(client::resources::kNodes.at("", "a")).has_value());
  CHECK(wait_for_routes("10.42.8.0/24>192.0.2.3 ") == "10.42.8.0/24>192.0.2.3 ");
  group.cancel();
  world.run(group.join());
}

// Two nodes, each with its own network, and a router between them.
TEST_CASE("a tunnel leads to the pods of nodes behind a router") {
  if (const auto reason = lab::skip_reason(); !reason.empty()) SKIP(reason);
  const auto home = Namespace::enter_fresh();
  const auto router = Namespace::make(), far = Namespace::make();
  lab::World world;
  const auto at = [](const Namespace& where) { return *netlink::Route::open(where.path()); };
  const auto connect = [&](const Namespace& node, const char* name, const char* address,
                           const char* gateway) {
    auto route = at(node);
    netlink::VethPair pair;
    pair.name = "uplink";
    pair.peer_name = name;
    pair.peer_netns = ::open(router.path().c_str(), O_RDONLY | O_CLOEXEC);
    REQUIRE(route.add_veth(pair).has_value());
    ::close(pair.peer_netns);
    netlink::LinkChange up;
    up.up = true;
    auto beyond = at(router);
    for (const auto& [r, link, text] :
         {std::tuple{&route, "uplink", address}, std::tuple{&beyond, name, gateway}}) {
      const int index = r->link(link)->index;
      REQUIRE(r->add_address(index, *Prefix::parse(std::string(text) + "/24")).has_value());
      REQUIRE(r->change_link(index, up).has_value());
    }
    netlink::RouteEntry all;
    all.gateway = *netlink::IpAddress::parse(gateway);
    all.interface = route.link("uplink")->index;
    REQUIRE(route.add_route(all).has_value());
  };
  connect(home, "one", "192.0.2.1", "192.0.2.254");
  connect(far, "two", "198.51.100.1", "198.51.100.254");
  router.run([] { (void)netlink::write_sysctl("net/ipv4/ip_forward", "1"); });

  test::FakeClient api{world.env};
  TaskGroup group{world.io.get_executor()};
  const char* addresses[] = {"192.0.2.1", "198.51.100.1"};
  for (int i = 0; i < 2; ++i) {
    auto node = *api::parse_yaml(fmt::format(
        "{{metadata: {{name: node{0}}}, spec: {{podCIDRs: [10.42.{0}.0/24]}}, status: {{addresses: "
        "[{{type: InternalIP, address: {1}}}]}}}}",
        i, addresses[i]));
    REQUIRE(api.create_now(client::resources::kNodes, std::move(node)).has_value());
    // In place of each node's bridge.
    auto route = at(i == 0 ? home : far);
    const auto gateway = Prefix::parse(fmt::format("10.42.{}.1/32", i));
    REQUIRE(route.add_address(route.link("lo")->index, *gateway).has_value());
  }
  // The other node's loop and its blocking calls live in its namespace, as their threads do.
  std::atomic<bool> done = false;
  std::thread other([&] {
    far.run([&] {
      lab::World there;
      test::FakeClient same{there.env};
      for (const auto& node : api.all(client::resources::kNodes)) {
        (void)same.create_now(client::resources::kNodes, node->root());
      }
      client::InformerFactory nodes{there.env, same};
      network::RouteOptions o;
      o.node_name = "node1";
      network::RouteController r(there.env, same, nodes, o);
      TaskGroup tasks{there.io.get_executor()};
      r.start(tasks);
      nodes.start(tasks);
      while (!done) there.io.run_one_for(20ms);
      tasks.cancel();
      there.run(tasks.join());
    });
  });
  client::InformerFactory nodes{world.env, api};
  network::RouteOptions o;
  o.node_name = "node0";
  network::RouteController here(world.env, api, nodes, o);
  here.start(group);
  nodes.start(group);
  const lab::Server pod(far, "far", 80);
  lab::Answer response;
  for (int i = 0; i < 100 && response.name != "far"; ++i) {
    world.io.restart();
    world.io.run_for(50ms);
    response = lab::send_request(home, "10.42.1.1", 80, 200);
  }
  CHECK(response.name == "far");
  CHECK(response.client == "10.42.0.1");
  done = true;
  other.join();
  group.cancel();
  world.run(group.join());
}
