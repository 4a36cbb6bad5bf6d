// The pod network and the service proxy on a real kernel, in a node made of network namespaces.
#include <arpa/inet.h>
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>
#include <cerrno>
#include <chrono>
#include <thread>

#include "network_cluster.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/nftables.hpp"

using namespace skiff;
using lab::Cluster;
using lab::kRange;
using lab::Namespace;
using lab::network_options;
using lab::Node;
using netlink::Prefix;

TEST_CASE("pods of a node reach each other, the node and themselves") {
  SKIP_UNLESS_ABLE();
  Node node;
  const auto a = Namespace::make(), b = Namespace::make();
  const auto at_a = node.attach("a", a), at_b = node.attach("b", b);
  CHECK(at_a == "10.42.0.2");
  CHECK(at_b == "10.42.0.3");
  const lab::Server server_a(a, "a", 80), server_b(b, "b", 80), on_node(node.home, "node", 81);
  CHECK(lab::send_request(a, at_b, 80).client == at_a);
  CHECK(lab::send_request(b, at_a, 80).client == at_b);
  CHECK(lab::send_request(a, at_a, 80).name == "a");
  CHECK(lab::send_request(node.home, at_b, 80).name == "b");
  CHECK(lab::send_request(a, node.network.gateway().to_string(), 81).client == at_a);

  // A second attach keeps the address, and a restart recovers the attached pods.
  CHECK(node.attach("a", a) == at_a);
  network::Network again(node.world.env, network_options());
  REQUIRE(node.world.run(again.start(kRange)).has_value());
  REQUIRE(again.attachments().size() == 2);
  CHECK(lab::send_request(a, at_b, 80).name == "b");
  const auto c = Namespace::make();
  const auto at_c = node.world.run(again.attach({"c", c.path()}));
  REQUIRE(at_c.has_value());
  CHECK(at_c->address.to_string() == "10.42.0.4");
  const auto left = node.world.run(again.recover({"b", "c"}));
  REQUIRE(left.has_value());
  CHECK(left->size() == 2);
  CHECK(lab::send_request(b, at_a, 80, 300).error != 0);
  REQUIRE(node.world.run(again.detach("b")).has_value());
  REQUIRE(node.world.run(again.detach("b")).has_value());
  // A pod's new sandbox has another namespace, but the same address.
  const auto c2 = Namespace::make();
  const auto moved = node.world.run(again.attach({"c", c2.path()}));
  REQUIRE(moved.has_value());
  CHECK(moved->address == at_c->address);
  const lab::Server server_c(c2, "c", 80);
  CHECK(lab::send_request(node.home, "10.42.0.4", 80).name == "c");
}

TEST_CASE("a node keeps its pods when its pod CIDR changes") {
  SKIP_UNLESS_ABLE();
  Node node;
  const auto a = Namespace::make(), b = Namespace::make();
  const auto at_a = node.attach("a", a);
  const lab::Server server_a(a, "a", 80);
  REQUIRE(node.world.run(node.network.start(*Prefix::parse("10.42.7.0/24"))).has_value());
  const auto at_b = node.attach("b", b);
  CHECK(at_b == "10.42.7.2");
  CHECK(node.attach("a", a) == at_a);
  CHECK(lab::send_request(b, at_a, 80).client == at_b);
  // The old gateway address is removed with the last pod of its range, and Services use the new
  // one.
  REQUIRE(node.world.run(node.network.detach("a")).has_value());
  REQUIRE(node.world.run(node.network.detach("b")).has_value());
  REQUIRE(node.world.run(node.network.start(*Prefix::parse("10.42.9.0/24"))).has_value());
  auto route = netlink::Route::open();
  REQUIRE(route.has_value());
  const auto bridge = route->link("skiff0");
  REQUIRE(bridge.has_value());
  std::vector<std::string> held;
  for (const Prefix& p : *route->addresses(bridge->index)) {
    if (!p.address.v6) held.push_back(p.to_string());
  }
  CHECK(held == std::vector<std::string>{"10.42.9.1/24"});
  for (const auto& r : *route->routes()) {
    if (r.destination == network_options().service_cidr.list.front()) {
      CHECK(r.source->to_string() == "10.42.9.1");
    }
  }
}

TEST_CASE("pods wait for the network") {
  SKIP_UNLESS_ABLE();
  const auto home = Namespace::enter_fresh();
  lab::World world;
  network::Network network(world.env, network_options());
  CHECK_FALSE(network.ready());
  const auto pod = Namespace::make();
  std::string address;
  struct Early {
    static Task<void> attach(network::Network* network, std::string netns, std::string* address) {
      const auto got = co_await network->attach(network::Sandbox{"early", netns});
      if (got) *address = got->address.to_string();
    }
  };
  TaskGroup group(world.io.get_executor());
  group.spawn("early", Early::attach(&network, pod.path(), &address));
  REQUIRE(world.run(network.start(kRange)).has_value());
  world.run(group.join());
  CHECK(address == "10.42.0.2");
}

TEST_CASE("an exhausted pod CIDR is reported, and a failed attach is rolled back") {
  SKIP_UNLESS_ABLE();
  const auto home = Namespace::enter_fresh();
  lab::World world;
  network::Network network(world.env, network_options());
  const Prefix range = *Prefix::parse("10.42.0.0/30");  // the gateway and one pod
  REQUIRE(world.run(network.start(range)).has_value());
  const auto a = Namespace::make(), b = Namespace::make();
  CHECK(world.run(network.attach({"x", "/proc/self/fd/9999"})).error().code == Code::not_found);
  REQUIRE(world.run(network.attach({"a", a.path()})).has_value());
  const auto full = world.run(network.attach({"b", b.path()}));
  REQUIRE_FALSE(full.has_value());
  CHECK(full.error().message.find("no IP addresses available") != std::string::npos);
  REQUIRE(world.run(network.detach("a")).has_value());
  CHECK(world.run(network.attach({"b", b.path()})).has_value());
}

TEST_CASE("a Service balances across its endpoints", "[services]") {
  SKIP_UNLESS_ABLE();
  Cluster c;
  c.put_service("web",
                "type: NodePort, clusterIP: 10.43.0.10, ports: [{port: 80, nodePort: 30080}]");
  c.put_slice("web", {0, 1, 2});
  c.settle();

  const auto even = [](const std::map<std::string, int>& count) {
    return count.size() == 3 && std::all_of(count.begin(), count.end(), [](const auto& e) {
             return e.first.starts_with("s") && e.second >= 15;
           });
  };
  CHECK(even(lab::count_responses(c.client, "10.43.0.10", 80, 120)));
  CHECK(even(lab::count_responses(c.home, "10.43.0.10", 80, 120)));
  CHECK(even(lab::count_responses(c.client, "10.42.0.1", 30080, 120)));
  CHECK(even(lab::count_responses(c.home, "127.0.0.1", 30080, 120)));
  // A pod of the service reaches all three, itself too.
  CHECK(even(lab::count_responses(c.pods[0], "10.43.0.10", 80, 120)));
  // Pods see their clients' addresses.
  CHECK(lab::send_request(c.client, "10.43.0.10", 80).client == lab::seen_as("10.42.0.2"));

  SECTION("with one endpoint, a pod reaches itself") {
    c.put_slice("web", {1});
    c.settle();
    CHECK(lab::count_responses(c.pods[1], "10.43.0.10", 80, 5) ==
          std::map<std::string, int>{{"s1", 5}});
  }
  SECTION("without endpoints, or at another port, connections are refused") {
    for (int i = 0; i < 20; ++i) {
      CHECK(lab::send_request(c.client, "10.43.0.10", 81).error == ECONNREFUSED);
    }
    lab::UdpClient udp(c.home);
    // The kernel reports no ICMP error to an unconnected socket.
    if (!lab::userspace()) CHECK(udp.send_request("10.43.0.10", 81).error != ETIMEDOUT);
    c.put_slice("web", {});
    c.settle();
    CHECK(lab::send_request(c.client, "10.43.0.10", 80).error == ECONNREFUSED);
    CHECK(lab::send_request(c.home, "10.43.0.10", 80).error == ECONNREFUSED);
    CHECK(lab::send_request(c.home, "127.0.0.1", 30080).error == ECONNREFUSED);
    c.put_slice("web", {2});
    c.settle();
    CHECK(lab::send_request(c.client, "10.43.0.10", 80).name == "s2");
  }
  SECTION("an endpoint that leaves under load costs no connection") {
    std::atomic<bool> stop = false;
    std::map<std::string, int> count;
    std::atomic<std::size_t> seen = 0;
    std::thread load([&] {
      while (!stop) {
        for (const auto& [name, n] : lab::count_responses(c.client, "10.43.0.10", 80, 20))
          count[name] += n;
        seen = count.size();
      }
    });
    // On a busy machine the client may sleep through a whole round.
    for (int i = 0; i < 10 || (seen < 3 && i < 500); ++i) {
      c.put_slice("web", {0, 1});
      c.settle();
      c.put_slice("web", {1, 2});
      c.settle();
    }
    stop = true;
    c.world.join(load);
    CHECK(count.size() == 3);
    for (const auto& [name, n] : count) CHECK(name.starts_with("s"));
  }
  SECTION("a service that goes is gone") {
    REQUIRE(c.api.remove_now(client::resources::kServices.at("d", "web")).has_value());
    c.settle();
    CHECK(lab::send_request(c.client, "10.43.0.10", 80, 300).error != 0);
    CHECK(lab::send_request(c.home, "127.0.0.1", 30080).error == ECONNREFUSED);
    CHECK(c.proxy.statistics().service_ports == 0);
  }
}

TEST_CASE("a flushed table is rebuilt, and a restart does not interrupt traffic") {
  SKIP_UNLESS_ABLE();
  Cluster c;
  c.put_service("web", "clusterIP: 10.43.0.10, ports: [{port: 80}]");
  c.put_slice("web", {0, 1});
  c.settle();
  CHECK(lab::send_request(c.client, "10.43.0.10", 80).error == 0);
  auto socket = netlink::open_socket(netlink::Protocol::netfilter);
  REQUIRE(socket.has_value());
  nft::Batch flush(nft::Family::ipv4, "skiff-proxy");
  flush.delete_table();
  REQUIRE(nft::commit(**socket, std::move(flush)).has_value());
  // From another pod: the untranslated conntrack entry stays, and would match a later connection
  // from the same source port.
  CHECK(lab::send_request(c.pods[2], "10.43.0.10", 80, 300).error != 0);
  c.put_slice("web", {0, 1, 2});
  c.settle();
  CHECK(lab::count_responses(c.client, "10.43.0.10", 80, 60).size() == 3);
  CHECK(c.proxy.statistics().rebuilds == 2);

  std::atomic<bool> stop = false;
  std::map<std::string, int> count;
  std::thread load([&] {
    while (!stop) {
      for (const auto& [name, n] : lab::count_responses(c.client, "10.43.0.10", 80, 10))
        count[name] += n;
    }
  });
  for (int i = 0; i < 5; ++i) {
    client::InformerFactory informers(c.world.env, c.api);
    proxy::Proxy second(c.world.env, informers, Cluster::proxy_options());
    TaskGroup group(c.world.io.get_executor());
    second.start(group);
    informers.start(group);
    c.world.run(second.wait_idle());
    CHECK(second.statistics().rebuilds == 1);
    group.cancel();
    c.world.run(group.join());
  }
  stop = true;
  c.world.join(load);
  for (const auto& [name, n] : count) {
    CAPTURE(name, n);
    CHECK(name.starts_with("s"));
  }
}

TEST_CASE("session affinity", "[services]") {
  SKIP_UNLESS_ABLE();
  Cluster c;
  c.put_service("web",
                "clusterIP: 10.43.0.10, sessionAffinity: ClientIP, ports: [{port: 80}], "
                "sessionAffinityConfig: {clientIP: {timeoutSeconds: 100}}");
  c.put_slice("web", {0, 1, 2});
  c.settle();
  const auto count = lab::count_responses(c.client, "10.43.0.10", 80, 30);
  REQUIRE(count.size() == 1);
  const int chosen = count.begin()->first[1] - '0';
  // When its endpoint is removed, the client moves to another and stays there.
  const std::vector<int> others{(chosen + 1) % 3, (chosen + 2) % 3};
  c.put_slice("web", others);
  c.settle();
  const auto moved = lab::count_responses(c.client, "10.43.0.10", 80, 30);
  REQUIRE(moved.size() == 1);
  CHECK(moved.begin()->first != count.begin()->first);
  c.put_slice("web", {0, 1, 2});
  c.settle();
  CHECK(lab::count_responses(c.client, "10.43.0.10", 80, 30) == moved);
}

TEST_CASE("UDP flows move away from a removed endpoint", "[services]") {
  SKIP_UNLESS_ABLE();
  Cluster c;
  c.put_service("dns", "clusterIP: 10.43.0.53, ports: [{port: 53, protocol: UDP}]");
  c.put_slice("dns", {0}, "UDP");
  c.settle();
  lab::UdpClient client(c.client);
  CHECK(client.send_request("10.43.0.53", 53).name == "s0");
  c.put_slice("dns", {1}, "UDP");
  c.settle();
  CHECK(client.send_request("10.43.0.53", 53).name == "s1");
}

TEST_CASE("external traffic policies and source ranges", "[services]") {
  SKIP_UNLESS_ABLE();
  Cluster c;
  // A machine beside the node: 192.0.2.2, the node being 192.0.2.1.
  const auto outside = Namespace::make();
  auto route = netlink::Route::open();
  REQUIRE(route.has_value());
  const int fd = ::open(outside.path().c_str(), O_RDONLY | O_CLOEXEC);
  netlink::VethPair uplink;
  uplink.name = "uplink1";
  uplink.peer_name = "eth1";
  uplink.peer_netns = fd;
  REQUIRE(route->add_veth(uplink).has_value());
  ::close(fd);
  netlink::LinkChange up;
  up.up = true;
  const auto here = route->link("uplink1");
  REQUIRE(here.has_value());
  REQUIRE(route->add_address(here->index, *Prefix::parse("192.0.2.1/24")).has_value());
  REQUIRE(route->change_link(here->index, up).has_value());
  auto there = netlink::Route::open(outside.path());
  REQUIRE(there.has_value());
  const auto eth1 = there->link("eth1");
  REQUIRE(eth1.has_value());
  REQUIRE(there->add_address(eth1->index, *Prefix::parse("192.0.2.2/24")).has_value());
  REQUIRE(there->change_link(eth1->index, up).has_value());
  netlink::RouteEntry everything;
  everything.gateway = *netlink::IpAddress::parse("192.0.2.1");
  everything.interface = eth1->index;
  REQUIRE(there->add_route(everything).has_value());

  c.put_service("web",
                "type: LoadBalancer, clusterIP: 10.43.0.10, ports: [{port: 80, nodePort: 30080}], "
                "externalIPs: [198.51.100.7], loadBalancerSourceRanges: [203.0.113.0/24]",
                "{loadBalancer: {ingress: [{ip: 198.51.100.9}]}}");
  c.put_slice("web", {0, 1, 2});
  c.settle();
  SECTION("policy Cluster masquerades") {
    CHECK(lab::send_request(outside, "192.0.2.1", 30080).client == "10.42.0.1");
    CHECK(lab::send_request(outside, "198.51.100.7", 80).client == "10.42.0.1");
    // External clients may use cluster IPs if they have a route to the node.
    CHECK(lab::send_request(outside, "10.43.0.10", 80).client == "10.42.0.1");
  }
  SECTION("source ranges guard the balancer's address") {
    CHECK(lab::send_request(outside, "198.51.100.9", 80, 300).error == ETIMEDOUT);
    CHECK(lab::send_request(c.home, "198.51.100.9", 80, 300).name.empty());
    c.put_service(
        "web",
        "type: LoadBalancer, clusterIP: 10.43.0.10, ports: [{port: 80, nodePort: 30080}], "
        "loadBalancerSourceRanges: [192.0.2.0/24]",
        "{loadBalancer: {ingress: [{ip: 198.51.100.9}]}}");
    c.settle();
    CHECK(lab::send_request(outside, "198.51.100.9", 80).error == 0);
  }
  SECTION("policy Local keeps the client's address, and drops where there is none") {
    const std::string local =
        "type: NodePort, clusterIP: 10.43.0.10, externalTrafficPolicy: Local, "
        "ports: [{port: 80, nodePort: 30080}]";
    c.put_service("web", local);
    c.settle();
    CHECK(lab::send_request(outside, "192.0.2.1", 30080).client == lab::seen_as("192.0.2.2"));
    c.put_slice("web", {0, 1}, "TCP", "nodeName: other");
    c.settle();
    CHECK(lab::send_request(outside, "192.0.2.1", 30080, 300).error == ETIMEDOUT);
    CHECK(lab::send_request(c.client, "10.42.0.1", 30080).error == 0);  // pods are inside
    CHECK(lab::send_request(c.home, "192.0.2.1", 30080).error == 0);    // and so is the node
    CHECK(lab::send_request(c.client, "10.43.0.10", 80).error == 0);
  }
  SECTION("loopback is not for strangers") {
    const lab::Server on_node(c.home, "node", 9999);
    CHECK(lab::send_request(c.home, "127.0.0.1", 9999).name == "node");
    // Another host that routes 127.0.0.0/8 to this node.
    REQUIRE(there->add_address(eth1->index, *Prefix::parse("192.0.2.3/24")).has_value());
    CHECK(lab::send_request(outside, "192.0.2.1", 9999).name == "node");
    outside.run([] { (void)netlink::write_sysctl("net/ipv4/conf/all/route_localnet", "1"); });
    netlink::RouteEntry loopback = everything;
    loopback.destination = *Prefix::parse("127.0.0.1/32");
    REQUIRE(there->add_route(loopback).has_value());
    CHECK(lab::send_request(outside, "127.0.0.1", 9999, 300).error != 0);
  }
}

TEST_CASE("terminating endpoints serve when no others are ready", "[services]") {
  SKIP_UNLESS_ABLE();
  Cluster c;
  c.put_service("web", "clusterIP: 10.43.0.10, ports: [{port: 80}]");
  c.put_slice("web", {0}, "TCP", "conditions: {ready: false, serving: true, terminating: true}");
  c.settle();
  CHECK(lab::send_request(c.client, "10.43.0.10", 80).name == "s0");
}

TEST_CASE("the cost of an update is constant with a thousand Services") {
  SKIP_UNLESS_ABLE();
  std::vector<std::size_t> bytes;
  for (const int services : {10, 1000}) {
    Cluster c;
    for (int i = 0; i < services; ++i) {
      c.put_service(
          fmt::format("web-{:04}", i),
          fmt::format("clusterIP: 10.43.{}.{}, ports: [{{port: 80}}]", i / 250, i % 250 + 1));
      c.put_slice(fmt::format("web-{:04}", i), {0, 1});
    }
    c.settle();
    const auto whole = c.proxy.statistics().last_bytes;
    c.put_slice("web-0000", {0, 1, 2});
    const auto begun = c.world.clock.now();
    c.settle();
    const auto took = c.world.clock.now() - begun;
    bytes.push_back(c.proxy.statistics().last_bytes);
    WARN(services << " services: " << whole << " bytes to build, " << bytes.back()
                  << " bytes for one change, "
                  << std::chrono::duration_cast<std::chrono::microseconds>(took).count() << " us");
    CHECK(lab::count_responses(c.client, "10.43.0.1", 80, 60).size() == 3);
    CHECK(lab::send_request(
              c.client, fmt::format("10.43.{}.{}", (services - 1) / 250, (services - 1) % 250 + 1),
              80)
              .error == 0);
  }
  CHECK(bytes[0] == bytes[1]);
}

// Not run by default: integration_network "[figures]" prints them.
TEST_CASE("performance measurements", "[.figures]") {
  SKIP_UNLESS_ABLE();
  using Milliseconds = std::chrono::duration<double, std::milli>;
  Cluster c;
  std::vector<Namespace> pods;
  for (int i = 0; i < 50; ++i) pods.push_back(Namespace::make());
  auto begun = c.world.clock.now();
  for (std::size_t i = 0; i < pods.size(); ++i) c.attach(fmt::format("extra-{}", i), pods[i]);
  const Milliseconds attach = c.world.clock.now() - begun;
  begun = c.world.clock.now();
  for (std::size_t i = 0; i < pods.size(); ++i) {
    REQUIRE(c.world.run(c.network.detach(fmt::format("extra-{}", i))).has_value());
  }
  const Milliseconds detach = c.world.clock.now() - begun;
  WARN("attach " << attach.count() / 50 << " ms, detach " << detach.count() / 50 << " ms a pod");
  int created = 0;
  for (const int services : {1000, 10'000}) {
    for (; created < services; ++created) {
      c.put_service(fmt::format("web-{:05}", created),
                    fmt::format("clusterIP: 10.43.{}.{}, ports: [{{port: 80}}]", created / 250,
                                created % 250 + 1));
      c.put_slice(fmt::format("web-{:05}", created), {0, 1});
    }
    begun = c.world.clock.now();
    c.settle();
    const Milliseconds all = c.world.clock.now() - begun;
    double minimum = 1e9;
    for (int i = 0; i < 10; ++i) {
      if (i % 2 == 0) {
        c.put_slice("web-00000", {0, 1, 2});
      } else {
        c.put_slice("web-00000", {0, 1});
      }
      begun = c.world.clock.now();
      c.settle();
      minimum = std::min(minimum, Milliseconds(c.world.clock.now() - begun).count());
    }
    WARN(services << " services: " << all.count() << " ms to add, " << minimum
                  << " ms for one change (" << c.proxy.statistics().last_bytes << " bytes)");
  }
}

TEST_CASE("services prefer endpoints of the node's zone", "[services]") {
  SKIP_UNLESS_ABLE();
  Cluster c;
  const auto zone = [&](const char* name) {
    c.put(client::resources::kNodes.at("", "node"),
          *api::parse_yaml(fmt::format("{{metadata: {{name: node, labels: "
                                       "{{topology.kubernetes.io/zone: {}}}}}}}",
                                       name)));
  };
  c.put_service("web", "clusterIP: 10.43.0.9, ports: [{port: 80}]");
  c.put(
      client::resources::kEndpointSlices.at("d", "web-x"),
      *api::parse_yaml(fmt::format(
          "{{metadata: {{namespace: d, name: web-x, labels: {{kubernetes.io/service-name: web}}}}, "
          "addressType: IPv4, ports: [{{port: 8080}}], endpoints: [{{addresses: [{}], hints: "
          "{{forZones: [{{name: here}}]}}}}, {{addresses: [{}], hints: {{forZones: [{{name: "
          "there}}]}}}}]}}",
          c.addresses[0], c.addresses[1])));
  zone("here");
  c.settle();
  CHECK(lab::count_responses(c.client, "10.43.0.9", 80, 10) ==
        std::map<std::string, int>{{"s0", 10}});
  zone("there");
  c.settle();
  CHECK(lab::count_responses(c.client, "10.43.0.9", 80, 10) ==
        std::map<std::string, int>{{"s1", 10}});
}

TEST_CASE("host ports", "[services]") {
  SKIP_UNLESS_ABLE();
  Cluster c;
  const auto put_pod = [&](int number, const std::string& port) {
    const std::string name = fmt::format("p{}", number);
    c.put(
        client::resources::kPods.at("d", name),
        *api::parse_yaml(fmt::format(
            "{{metadata: {{namespace: d, name: {}}}, spec: {{nodeName: node, containers: "
            "[{{ports: [{{containerPort: 8080, {}}}]}}]}}, status: {{phase: Running, podIP: {}}}}}",
            name, port, c.addresses[static_cast<std::size_t>(number)])));
  };
  // Three pods share a port number and differ in address or protocol.
  put_pod(0, "hostPort: 5000, hostIP: 127.0.0.1");
  put_pod(1, "hostPort: 5000, hostIP: 10.42.0.1");
  put_pod(2, "hostPort: 5000, protocol: UDP");
  c.settle();
  const std::string node = c.network.gateway().to_string();
  CHECK(lab::send_request(c.home, "127.0.0.1", 5000).name == "s0");
  CHECK(lab::send_request(c.home, node, 5000).name == "s1");
  CHECK(lab::send_request(c.client, node, 5000).name == "s1");
  CHECK(lab::UdpClient(c.client).send_request(node, 5000).name == "s2");
  client::DeleteOptions now;
  now.grace_period_seconds = 0;
  REQUIRE(c.api.remove_now(client::resources::kPods.at("d", "p1"), now).has_value());
  c.settle();
  CHECK(lab::send_request(c.client, node, 5000, 300).error == ECONNREFUSED);
}

namespace {

// Seconds that 600 kB take from one pod to another.
double seconds_to_send(const Namespace& from, const Namespace& to, const std::string& address) {
  constexpr std::size_t kBytes = 600'000;
  int listener = -1, client = -1;
  sockaddr_in at{};
  at.sin_family = AF_INET;
  at.sin_port = htons(90);
  to.run([&] {
    listener = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    REQUIRE(::bind(listener, reinterpret_cast<const sockaddr*>(&at), sizeof at) == 0);
    REQUIRE(::listen(listener, 1) == 0);
  });
  REQUIRE(::inet_pton(AF_INET, address.c_str(), &at.sin_addr) == 1);
  from.run([&] {
    client = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    REQUIRE(::connect(client, reinterpret_cast<const sockaddr*>(&at), sizeof at) == 0);
  });
  const int server = ::accept4(listener, nullptr, nullptr, SOCK_CLOEXEC);
  const auto begun = std::chrono::steady_clock::now();
  std::thread sending([&] {
    const std::vector<char> data(kBytes);
    (void)::send(client, data.data(), data.size(), MSG_NOSIGNAL);
    ::shutdown(client, SHUT_WR);
  });
  std::vector<char> into(1U << 16U);
  std::size_t got = 0;
  for (ssize_t n = 1; n > 0; got += n > 0 ? static_cast<std::size_t>(n) : 0) {
    n = ::recv(server, into.data(), into.size(), 0);
  }
  const std::chrono::duration<double> taken = std::chrono::steady_clock::now() - begun;
  sending.join();
  for (const int fd : {listener, client, server}) ::close(fd);
  CHECK(got == kBytes);
  return taken.count();
}

}  // namespace

// Checks only the minimum time, which holds however slow the machine is.
TEST_CASE("bandwidth limits apply to ingress and egress") {
  SKIP_UNLESS_ABLE();
  Node node;
  const auto slow = Namespace::make(), other = Namespace::make();
  network::Bandwidth limits;
  SECTION("from the pod") { limits.egress = 8'000'000; }
  SECTION("to the pod") { limits.ingress = 8'000'000; }
  const auto attached = node.world.run(node.network.attach({"slow", slow.path(), limits}));
  INFO((attached ? "" : attached.error().message));
  REQUIRE(attached.has_value());
  const std::string at_other = node.attach("other", other);
  // A megabyte a second, apart from the initial burst.
  if (limits.egress != 0) {
    CHECK(seconds_to_send(slow, other, at_other) > 0.4);
  } else {
    CHECK(seconds_to_send(other, slow, attached->address.to_string()) > 0.4);
  }
}
