// Tests dual-stack and IPv6-only pods, Services and NetworkPolicies with real packets.
#include "network_cluster.hpp"
#include "skiff/node/network/policies.hpp"

using namespace skiff;
using lab::Namespace;
using netlink::Ranges;

namespace {

network::Options options_of(const char* cluster, const char* services) {
  network::Options o;
  o.cluster_cidr = *Ranges::parse(cluster);
  o.service_cidr = *Ranges::parse(services);
  return o;
}

// A node with four pods that answer on port 8080, the last of them only a client.
struct World {
  Namespace home = Namespace::enter_fresh();
  lab::World world;
  network::Options options;
  network::Network network{world.env, options};
  test::FakeClient api{world.env};
  client::InformerFactory informers{world.env, api};
  proxy::Proxy proxy{world.env, informers, proxy_options()};
  network::PolicyController policies{world.env, informers, policy_options()};
  TaskGroup group{world.io.get_executor()};
  struct Pod {
    Namespace space = Namespace::make();
    network::PodAddress address;
    std::unique_ptr<lab::Server> server;
    std::string ip(bool v6) const {
      for (const netlink::IpAddress& a : address.all()) {
        if (a.v6 == v6) return a.to_string();
      }
      return "";
    }
  };
  std::vector<Pod> pods;

  World(const char* cluster, const char* services, const char* ranges)
      : options(options_of(cluster, services)) {
    const auto started = world.run(network.start(*Ranges::parse(ranges)));
    if (!started) FAIL(started.error().message);
    proxy.start(group);
    policies.start(group);
    informers.start(group);
    for (const char* name : {"a", "b", "c", "d"}) add_pod(name);
  }
  World(const World&) = delete;
  World& operator=(const World&) = delete;
  ~World() {
    group.cancel();
    world.run(group.join());
  }

  proxy::Options proxy_options() const {
    proxy::Options o;
    o.node_name = "node";
    o.cluster_cidr = options.cluster_cidr;
    o.userspace = lab::userspace();
    return o;
  }
  network::PolicyOptions policy_options() const {
    network::PolicyOptions o;
    o.node_name = "node";
    o.cluster_cidr = options.cluster_cidr;
    return o;
  }

  void add_pod(const std::string& name) {
    Pod pod;
    const auto attached = world.run(network.attach({name, pod.space.path()}));
    if (!attached) FAIL(attached.error().message);
    pod.address = *attached;
    std::string ips;
    for (const auto& a : attached->all()) ips += "{ip: \"" + a.to_string() + "\"},";
    const auto created = api.create_now(
        client::resources::kPods.in("d"),
        *api::parse_yaml(fmt::format(
            "{{metadata: {{namespace: d, name: {0}, labels: {{app: {0}}}}}, spec: {{nodeName: "
            "node}}, status: {{phase: Running, podIP: \"{1}\", podIPs: [{2}]}}}}",
            name, attached->address.to_string(), ips)));
    REQUIRE(created.has_value());
    const auto safe = world.run(policies.protect(*created, attached->all()));
    INFO((safe ? "" : safe.error().message));
    REQUIRE(safe.has_value());
    pod.server = std::make_unique<lab::Server>(pod.space, name, std::uint16_t{8080});
    pods.push_back(std::move(pod));
  }

  void put(const client::Ref& ref, const std::string& yaml) {
    const auto created = api.create_now(ref, *api::parse_yaml(yaml));
    INFO((created ? "" : created.error().message));
    REQUIRE(created.has_value());
  }
  // A service with the first `count` pods behind it, in both families.
  void put_service(const std::string& name, const std::string& spec, int count) {
    put(client::resources::kServices.in("d"),
        fmt::format("{{metadata: {{namespace: d, name: {}}}, spec: {{{}}}}}", name, spec));
    for (const bool v6 : {false, true}) {
      std::string list;
      for (int i = 0; i < count; ++i) {
        const std::string ip = pods[static_cast<std::size_t>(i)].ip(v6);
        if (!ip.empty()) list += fmt::format("{{addresses: [\"{}\"], nodeName: node}},", ip);
      }
      const char* family = v6 ? "IPv6" : "IPv4";
      put(client::resources::kEndpointSlices.in("d"),
          fmt::format("{{metadata: {{namespace: d, name: {0}-{1}, labels: "
                      "{{kubernetes.io/service-name: {0}}}}}, addressType: {2}, ports: [{{name: t, "
                      "port: 8080}}, {{name: u, port: 8080, protocol: UDP}}], endpoints: [{3}]}}",
                      name, v6 ? 6 : 4, family, list));
    }
    settle();
  }
  void settle() {
    world.io.restart();
    world.io.poll();  // watch events reach the informers
    // Returns once all changes of policies are in the kernel.
    const auto unchanged = api.find(client::resources::kPods.at("d", "d"));
    REQUIRE(world.run(policies.protect(unchanged, pods.back().address.all())).has_value());
    world.run(proxy.wait_idle());
    INFO(proxy.failure());
    REQUIRE(proxy.failure().empty());
  }

  // Returns the pods that are reachable from a pod over one IP family, such as "abcd".
  std::string reached(std::size_t from, bool v6) const {
    std::string out;
    for (const Pod& to : pods) {
      const lab::Answer response = lab::send_request(pods[from].space, to.ip(v6), 8080, 300);
      if (response.error == 0) out += response.name;
    }
    return out;
  }
};

constexpr const char* kPorts =
    "ports: [{name: t, port: 80, nodePort: 30080}, {name: u, port: 80, protocol: UDP}]";

}  // namespace

TEST_CASE("dual-stack pods get an address of each IP family") {
  SKIP_UNLESS_ABLE();
  World w("10.42.0.0/16,fd00:42::/56", "10.43.0.0/16,fd00:43::/112", "10.42.0.0/24,fd00:42::/64");
  CHECK(w.pods[0].address.address.to_string() == "10.42.0.2");
  CHECK(w.pods[0].address.second->to_string() == "fd00:42::2");
  for (const bool v6 : {false, true}) {
    INFO((v6 ? "IPv6" : "IPv4"));
    CHECK(w.reached(0, v6) == "abcd");
    // Pods see each other's own addresses; the node uses that of the bridge.
    CHECK(lab::send_request(w.pods[0].space, w.pods[1].ip(v6), 8080).client == w.pods[0].ip(v6));
    CHECK(lab::send_request(w.home, w.pods[1].ip(v6), 8080).client ==
          (v6 ? "fd00:42::1" : "10.42.0.1"));
  }
  // Both addresses are recovered after a restart.
  network::Network again(w.world.env, w.options);
  REQUIRE(w.world.run(again.start(*Ranges::parse("10.42.0.0/24,fd00:42::/64"))).has_value());
  REQUIRE(again.attachments().size() == 4);
  CHECK(again.attachments()[0].address.all() == w.pods[0].address.all());
}

TEST_CASE("an IPv6-only cluster", "[services]") {
  SKIP_UNLESS_ABLE();
  World w("fd00:42::/56", "fd00:43::/112", "fd00:42::/64");
  CHECK(w.pods[0].address.address.to_string() == "fd00:42::2");
  CHECK_FALSE(w.pods[0].address.second.has_value());
  CHECK(w.reached(0, true) == "abcd");
  w.put_service("web", std::string("clusterIP: \"fd00:43::a\", ") + kPorts, 3);
  CHECK(lab::count_responses(w.pods[3].space, "fd00:43::a", 80, 60).size() == 3);
}

TEST_CASE("dual-stack Services", "[services]") {
  SKIP_UNLESS_ABLE();
  World w("10.42.0.0/16,fd00:42::/56", "10.43.0.0/16,fd00:43::/112", "10.42.0.0/24,fd00:42::/64");
  const std::string both = "clusterIP: 10.43.0.9, clusterIPs: [10.43.0.9, \"fd00:43::9\"], ";
  const std::string cluster_ips[] = {"10.43.0.9", "fd00:43::9"};
  const std::string gateways[] = {"10.42.0.1", "fd00:42::1"};
  SECTION("spread over all pods") {
    w.put_service("web", both + kPorts, 3);
    for (const bool v6 : {false, true}) {
      INFO((v6 ? "IPv6" : "IPv4"));
      const std::string& ip = cluster_ips[v6 ? 1 : 0];
      const std::string& gateway = gateways[v6 ? 1 : 0];
      for (const Namespace* from : {&w.pods[3].space, &w.home, &w.pods[0].space}) {
        const auto counts = lab::count_responses(*from, ip, 80, 60);
        CHECK(counts.size() == 3);
        for (const auto& [name, times] : counts) CHECK(name.size() == 1);
      }
      CHECK(lab::count_responses(w.pods[3].space, gateway, 30080, 60).size() == 3);
      CHECK(lab::UdpClient(w.pods[3].space).send_request(ip, 80).error == 0);
      // The server pod sees the client's address. Other ports are refused.
      CHECK(lab::send_request(w.pods[3].space, ip, 80).client ==
            lab::seen_as(w.pods[3].ip(v6), gateway));
      CHECK(lab::send_request(w.pods[3].space, ip, 81).error == ECONNREFUSED);
    }
  }
  SECTION("clients stay with their pod") {
    w.put_service("web", both + "sessionAffinity: ClientIP, " + kPorts, 3);
    for (const std::string& ip : cluster_ips) {
      CHECK(lab::count_responses(w.pods[3].space, ip, 80, 20).size() == 1);
    }
  }
  SECTION("without endpoints clients are refused") {
    w.put_service("web", both + kPorts, 0);
    for (const std::string& ip : cluster_ips) {
      CHECK(lab::send_request(w.pods[3].space, ip, 80).error == ECONNREFUSED);
    }
  }
}

TEST_CASE("NetworkPolicies apply to both IP families") {
  SKIP_UNLESS_ABLE();
  World w("10.42.0.0/16,fd00:42::/56", "10.43.0.0/16,fd00:43::/112", "10.42.0.0/24,fd00:42::/64");
  const auto apply = [&](const std::string& name, const std::string& spec) {
    w.put({"networking.k8s.io", "v1", "networkpolicies", "d"},
          fmt::format("{{metadata: {{namespace: d, name: {}}}, spec: {{{}}}}}", name, spec));
    w.settle();
  };
  SECTION("who may come in") {
    apply("deny",
          "podSelector: {matchLabels: {app: b}}, policyTypes: [Ingress], ingress: [{from: "
          "[{podSelector: {matchLabels: {app: c}}}]}]");
    for (const bool v6 : {false, true}) {
      CHECK(w.reached(0, v6) == "acd");
      CHECK(w.reached(2, v6) == "abcd");
      CHECK(lab::send_request(w.home, w.pods[1].ip(v6), 8080).name == "b");
    }
  }
  SECTION("where to, by blocks of one family") {
    apply("deny", fmt::format("podSelector: {{matchLabels: {{app: a}}}}, policyTypes: [Egress], "
                              "egress: [{{to: [{{ipBlock: {{cidr: \"fd00:42::/64\", except: "
                              "[\"{}/128\"]}}}}]}}]",
                              w.pods[1].ip(true)));
    CHECK(w.reached(0, false) == "a");
    CHECK(w.reached(0, true) == "acd");
  }
}

TEST_CASE("pods cannot spoof each other's IPv6 addresses") {
  SKIP_UNLESS_ABLE();
  World w("10.42.0.0/16,fd00:42::/56", "10.43.0.0/16,fd00:43::/112", "10.42.0.0/24,fd00:42::/64");
  // Pod a takes the address of b beside its own, and sends from there.
  const std::string stolen = w.pods[1].ip(true);
  w.pods[1].server.reset();
  auto route = netlink::Route::open(w.pods[0].space.path());
  REQUIRE(route.has_value());
  const auto eth0 = route->link("eth0");
  REQUIRE(eth0.has_value());
  REQUIRE(route->add_address(eth0->index, *netlink::Prefix::parse(stolen + "/128")).has_value());
  CHECK(lab::send_request(w.pods[2].space, stolen, 8080, 300).error != 0);
  CHECK(lab::send_request(w.pods[2].space, w.pods[0].ip(true), 8080).name == "a");
}
