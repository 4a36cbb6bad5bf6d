#include "userspace/frontends.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/lib/base/clock.hpp"
#include "table.hpp"
#include "userspace/frontend_socket.hpp"

namespace frontends_test {

using namespace skiff;
using namespace skiff::proxy;

namespace {

IpAddress ip(const char* text) { return *IpAddress::parse(text); }

Frontends frontends_of(const std::string& spec, const std::string& endpoints) {
  Options options;
  options.node_name = "here";
  Table table(options);
  const auto service = *api::parse_yaml("{metadata: {namespace: d, name: web}, spec: {" + spec +
                                        "}, status: {loadBalancer: {ingress: [{ip: 192.0.2.9}]}}}");
  const auto slice = *api::parse_yaml("{addressType: IPv4, ports: [{port: 8080}], endpoints: [" +
                                      endpoints + "]}");
  table.update({"d", "web"}, corev1::Service(service), {discoveryv1::EndpointSlice(slice)});
  Frontends frontends;
  table.add_frontends(frontends);
  return frontends;
}

FrontendKey at(const char* address, std::uint16_t port) {
  return {false, address == nullptr ? std::nullopt : std::optional(ip(address)), Protocol::tcp,
          port};
}

constexpr const char* kBalanced =
    "type: LoadBalancer, clusterIP: 10.43.0.10, externalTrafficPolicy: Local, "
    "loadBalancerSourceRanges: [203.0.113.0/24], ports: [{port: 80, nodePort: 30080}]";
constexpr const char* kThere = "{addresses: [10.42.1.2], nodeName: there}";
constexpr const char* kHere = "{addresses: [10.42.0.2], nodeName: here}";

}  // namespace

TEST_CASE("a service has a frontend for each of its addresses, and one on the node") {
  const Frontends frontends = frontends_of(kBalanced, std::string(kHere) + ", " + kThere);
  CHECK(frontends.addresses == std::set{ip("10.43.0.10"), ip("192.0.2.9")});
  REQUIRE(frontends.open.size() == 3);
  const Frontend& cluster = frontends.open.at(at("10.43.0.10", 80));
  CHECK(cluster.inside.targets.size() == 2);
  CHECK(cluster.outside == cluster.inside);
  CHECK_FALSE(cluster.sources.has_value());
  const Frontend& balancer = frontends.open.at(at("192.0.2.9", 80));
  CHECK(balancer.inside.targets.size() == 2);
  CHECK(balancer.outside.targets == std::vector{Target{ip("10.42.0.2"), 8080}});
  CHECK(balancer.sources->size() == 1);
  CHECK_FALSE(frontends.open.at(at(nullptr, 30080)).sources.has_value());
}

TEST_CASE("a Service without endpoints has no frontend, and Local policy drops external clients") {
  const LocalSources local_sources{*netlink::Prefix::parse("10.42.0.0/16"), {}};
  CHECK(frontends_of(kBalanced, "").open.empty());
  CHECK(frontends_of(kBalanced, "").addresses.size() == 2);
  const Frontends frontends = frontends_of(kBalanced, kThere);
  CHECK(frontend_filter(frontends.open.at(at("10.43.0.10", 80)), false, local_sources).empty());
  const Frontend& node_port = frontends.open.at(at(nullptr, 30080));
  CHECK(node_port.outside.targets.empty());
  CHECK(frontend_filter(node_port, false, local_sources).size() > 1);
  Frontend no_endpoints = node_port;
  no_endpoints.inside.targets.clear();
  CHECK(frontend_filter(no_endpoints, false, local_sources).size() == 1);
}

TEST_CASE("an address that belongs to the node is not intercepted") {
  const Frontends frontends =
      frontends_of("clusterIP: 10.43.0.10, ports: [{port: 8080}]", "{addresses: [10.43.0.10]}");
  CHECK(frontends.open.empty());
  CHECK(frontends.addresses.empty());
}

TEST_CASE("session affinity lasts until the endpoint is removed or it times out") {
  VirtualClock clock;
  SeededRandom random(7);
  asio::io_context io;
  EndpointSelector selector(Env{io.get_executor(), &clock, &random, nullptr, nullptr});
  Pool pool{1, {}};
  for (int i = 2; i < 34; ++i) pool.targets.push_back({ip("10.42.0.2"), std::uint16_t(i)});
  const IpAddress client = ip("10.42.0.99");
  const auto draw = [&](std::uint32_t seconds) { return selector.choose(pool, seconds, client); };
  std::set<std::optional<Target>> drawn;
  for (int i = 0; i < 40; ++i) drawn.insert(draw(0));
  CHECK(drawn.size() > 10);

  const auto first = draw(100);
  for (int i = 0; i < 20; ++i) CHECK(draw(100) == first);
  clock.run_for(io, 99s);
  CHECK(draw(100) == first);  // and its timeout restarts
  clock.run_for(io, 99s);
  CHECK(draw(100) == first);
  std::erase(pool.targets, *first);
  const auto second = draw(100);
  CHECK(second != first);
  CHECK(draw(100) == second);
  clock.run_for(io, 101s);
  drawn.clear();
  for (int i = 0; i < 5; ++i) {
    drawn.insert(draw(1));
    clock.run_for(io, 2s);
  }
  CHECK(drawn.size() > 1);
  pool.targets.clear();
  CHECK_FALSE(draw(0).has_value());
}

}  // namespace frontends_test
