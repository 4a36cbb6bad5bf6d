// Cluster IPs and node ports are allocated only once.
#include "core/service_allocator.hpp"
#include "unit/controlplane/registry/fixture.hpp"

namespace skiff::test::allocations_test {
namespace {

using Values = std::multiset<std::string>;

const client::Ref kServices = client::resources::kServices.in("default");
const client::Ref kRanges{"networking.k8s.io", "v1", "servicecidrs", "", "", ""};
const client::Ref kAddresses{"networking.k8s.io", "v1", "ipaddresses", "", "", ""};

Value service(const std::string& spec = "ports: [{port: 80}]") {
  return api::parse_yaml("{metadata: {generateName: s}, spec: {" + spec + "}}").value();
}
Value with_ip(const std::string& ip) {
  return service("clusterIP: '" + ip + "', ports: [{port: 80}]");
}
Value with_port(int port) {
  return service(fmt::format("type: NodePort, ports: [{{port: 80, nodePort: {}}}]", port));
}

// Creates `count` Services at once. Returns the node port or else the address of each, or the cause
// of its refusal.
Values allocate(Fixture& f, const Value& object, std::size_t count = 1) {
  Values values;
  for (const Result<ObjectPtr>& result : f.create_all(kServices, std::vector(count, object))) {
    if (result) {
      const auto spec = api::corev1::Service((*result)->root()).spec();
      const auto port = spec.ports()[0].node_port();
      values.insert(port != 0 ? fmt::to_string(port) : spec.cluster_ip());
      continue;
    }
    std::string cause = result.error().message;
    for (const char* known : {"is full", "already allocated", "not in the valid range"}) {
      if (cause.find(known) != std::string::npos) cause = known;
    }
    values.insert(cause);
  }
  return values;
}

}  // namespace

TEST_CASE("a Service that repeats an IP family is refused, and takes no address") {
  Fixture f({.service_cidr = "10.0.0.0/30,fd00::/126"});
  const std::string three =
      "ports: [{port: 80}], ipFamilyPolicy: PreferDualStack, ipFamilies: [IPv4, IPv6, IPv4]";
  for (const char* ip :
       {"", ", clusterIP: 10.0.0.2", ", clusterIP: 192.0.2.1", ", clusterIP: None"}) {
    const Result<ObjectPtr> created = f.run(f.client->create(kServices, service(three + ip), {}));
    REQUIRE(!created);
    CHECK(created.error().message.find("spec.ipFamilies") != std::string::npos);
  }
  CHECK(allocate(f, with_ip("10.0.0.2")) == Values{"10.0.0.2"});
}

TEST_CASE("concurrent Services get each node port once") {
  Fixture f({.node_port_min = 30000, .node_port_max = 30003});
  const ObjectPtr first = f.run(f.client->create(kServices, with_port(30002), {})).value();
  CHECK(allocate(f, with_port(30000), 3) ==
        Values{"30000", "already allocated", "already allocated"});
  CHECK(allocate(f, with_port(0), 4) == Values{"30001", "30003", "is full", "is full"});
  CHECK(allocate(f, with_port(29999)) == Values{"not in the valid range"});
  f.run(f.client->remove(kServices.at("default", first->name()), {})).value();
  CHECK(f.run(f.client->create(kServices, with_port(0), {.dry_run = true})).has_value());
  CHECK(allocate(f, with_port(0), 2) == Values{"30002", "is full"});
}

TEST_CASE("one Service can take hundreds of node ports") {
  Fixture f({.node_port_min = 30000, .node_port_max = 30199});
  std::string ports;
  for (int i = 1; i <= 200; ++i) ports += fmt::format("{{name: p{0}, port: {0}}},", i);
  f.run(f.client->create(kServices, service("type: NodePort, ports: [" + ports + "]"), {})).value();
  CHECK(allocate(f, with_port(0)) == Values{"is full"});
}

TEST_CASE("concurrent Services get each address of overlapping ranges once") {
  Fixture f({.service_cidr = "10.0.0.0/30,fd00::/126"});
  for (const char* bad : {"10.0.0.0", "10.0.0.3", "10.1.0.1", "fd00::4"}) {
    CHECK(allocate(f, with_ip(bad)) == Values{"not in the valid range"});
  }
  CHECK(allocate(f, with_ip("10.0.0.1")) == Values{"already allocated"});
  CHECK(allocate(f, service(), 2) == Values{"10.0.0.2", "is full"});
  CHECK(allocate(f, service("ipFamilies: [IPv6], ports: [{port: 80}]"), 4) ==
        Values{"fd00::1", "fd00::2", "fd00::3", "is full"});
  f.create(kRanges, R"({"metadata":{"name":"wider"},"spec":{"cidrs":["10.0.0.0/29"]}})").value();
  f.create(kRanges, R"({"metadata":{"name":"other"},"spec":{"cidrs":["10.1.0.0/30"]}})").value();
  f.create(kAddresses, R"({"metadata":{"name":"10.0.0.4"},
      "spec":{"parentRef":{"resource":"things","name":"t"}}})")
      .value();
  CHECK(allocate(f, with_ip("10.0.0.4")) == Values{"already allocated"});
  CHECK(allocate(f, with_ip("10.1.0.1"), 2) == Values{"10.1.0.1", "already allocated"});
  CHECK(allocate(f, service(), 5) ==
        Values{"10.0.0.3", "10.0.0.5", "10.0.0.6", "10.1.0.2", "is full"});
  f.run(f.client->remove(kRanges.at("", "other"), {})).value();
  CHECK(allocate(f, with_ip("10.1.0.1")) == Values{"not in the valid range"});
}

TEST_CASE("a Service that was stored without counters, as by an import, keeps its allocations") {
  Fixture f;
  // So many changes make the allocator load all Services again.
  const std::size_t changes = GENERATE(1U, 1001U);
  const store::Op op = store::testing::put("/core/services/default/old", R"({"spec":{
      "type":"LoadBalancer","clusterIPs":["10.96.0.9"],"ports":[{"nodePort":30009}],
      "healthCheckNodePort":30010}})");
  f.run(f.store->commit(std::vector(changes, op))).back().value();
  for (const Value& object : {with_ip("10.96.0.9"), with_port(30009), with_port(30010)}) {
    CHECK(allocate(f, object, 3).count("already allocated") == 3);
  }
}

TEST_CASE("dynamic allocation avoids the static band, and ranges are checked") {
  Fixture f;
  const auto make = [&](const char* cidrs) {
    return registry::ServiceAllocator::make(*f.store, f.random, cidrs, 30000, 32767);
  };
  auto allocator = make("10.96.0.0/20").value();
  for (int i = 0; i < 200; ++i) {
    registry::Dependencies write;
    CHECK_FALSE(
        allocator.take_ip("", registry::IpFamily::v4, write).value().starts_with("10.96.0."));
    CHECK(allocator.take_port(0, {}, write).value() >= 30086);
  }
  for (const char* bad :
       {"", "10.0.0.0", "10.0.0.0/33", "10.0.0.0/31", "a/b", "10.0.0.0/8,10.1.0.0/16"}) {
    INFO(bad);
    CHECK_FALSE(make(bad).has_value());
  }
}

}  // namespace skiff::test::allocations_test
