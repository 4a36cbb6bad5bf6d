// Tests the registry's pure helpers.
#include <catch2/catch_test_macros.hpp>

#include "core/service_allocator.hpp"
#include "fixture.hpp"
#include "read/continue_token.hpp"
#include "read/selection.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "storage/conversion.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"

namespace skiff::registry::helpers_test {

using test::parse;

TEST_CASE("scanning encoded objects agrees with parsing them") {
  const std::string json =
      R"({"a":{"b":[1,{"c":"x\"}y"}],"d":"e\\"},"n":-12,"t":true,"z":null,"s":"g","l":["p","q"]})";
  const Value doc = parse(json);
  CHECK(scan::find(json, {"a", "b"}) == R"([1,{"c":"x\"}y"}])");
  CHECK(scan::text(scan::find(json, {"a", "d"})) == doc["a"]["d"].as_string());
  CHECK(scan::integer(scan::find(json, {"n"})) == -12);
  CHECK(scan::text(scan::find(json, {"t"})) == "true");
  CHECK(scan::text(scan::find(json, {"z"})).empty());
  CHECK(scan::equals(scan::find(json, {"s"}), "g"));
  CHECK(scan::find(json, {"a", "x"}).empty());
  CHECK(scan::find(json, {"s", "x"}).empty());
  CHECK(scan::find("{}", {"s"}).empty());
  std::vector<std::string> seen;
  scan::elements(scan::find(json, {"l"}), [&](std::string_view raw) {
    seen.push_back(scan::text(raw));
    return true;
  });
  CHECK(seen == std::vector<std::string>{"p", "q"});
  scan::elements("[]", [&](std::string_view) {
    FAIL("an empty array has no elements");
    return true;
  });
}

TEST_CASE("objects are encoded with a slot for the revision") {
  const Value doc = parse(
      R"({"spec":{"x":1},"metadata":{"labels":{"a":"b"},"resourceVersion":"9","name":"n"},"kind":"K"})");
  const Encoded e = encode(doc);
  CHECK(
      e.json ==
      R"({"kind":"K","metadata":{"name":"n","resourceVersion":"","labels":{"a":"b"}},"spec":{"x":1}})");
  std::string stored = e.json;
  stored.insert(e.slot, "42");
  CHECK(parse(stored)["metadata"]["resourceVersion"].as_string() == "42");
  const Encoded again = without_revision(stored);
  CHECK(again.json == e.json);
  CHECK(again.slot == e.slot);
  CHECK(parse(with_revision(stored, 1234))["metadata"]["resourceVersion"].as_string() == "1234");
  // Without metadata one is made.
  CHECK(encode(parse(R"({"kind":"K"})")).json ==
        R"({"kind":"K","metadata":{"resourceVersion":""}})");
}

TEST_CASE("storage keys group objects by kind") {
  const auto* deployments = api::find_resource("apps", "v1", "deployments");
  const auto* nodes = api::find_resource("", "v1", "nodes");
  CHECK(keys::of(*deployments, "default", "web") == "/apps/deployments/default/web");
  CHECK(keys::of(*nodes, "", "n1") == "/core/nodes/n1");
  CHECK(keys::name_of("/apps/deployments/default/web") == "web");
  CHECK(keys::namespace_of("/apps/deployments/default/web") == "default");
  CHECK(keys::namespace_of("/core/nodes/n1").empty());
  CHECK(keys::of(*api::find_resource("events.k8s.io", "v1", "events"), "a", "b") ==
        keys::of(*api::find_resource("", "v1", "events"), "a", "b"));
  CHECK(keys::of(*api::find_resource("autoscaling", "v1", "horizontalpodautoscalers"), "a", "b") ==
        keys::of(*api::find_resource("autoscaling", "v2", "horizontalpodautoscalers"), "a", "b"));
}

TEST_CASE("continue tokens round-trip, and invalid ones are rejected") {
  const ContinueToken token{77, "default/a\x01\xff", 12, 1700000000};
  const auto back = ContinueToken::decode(token.encode());
  REQUIRE(back.has_value());
  CHECK(back->revision == 77);
  CHECK(back->after == token.after);
  CHECK(back->remaining == 12);
  CHECK(back->started_at == 1700000000);
  for (const char* bad : {"", "x", "s2", "s2.1.2", "s1.1.2.3.00", "s2.x.2.3.00", "s2.1.2.3.0",
                          "s2.1.2.3.zz", "s2.0.2.3.00", "s2.-7.2.3.00", "s2.1.2.x.00"}) {
    INFO(bad);
    CHECK_FALSE(ContinueToken::decode(bad).has_value());
  }
}

TEST_CASE("service addresses") {
  SeededRandom random(1);
  auto created = ServiceAllocator::make(random, "10.0.0.0/28,fd00::/120", 30000, 30003);
  REQUIRE(created.has_value());
  ServiceAllocator& a = *created;
  CHECK(a.first_ip() == "10.0.0.1");
  CHECK(a.cidr(IpFamily::v6) == "fd00::/120");
  CHECK(a.claim_ip("10.0.0.1").has_value());
  CHECK(a.claim_ip("10.0.0.1").error().code == Code::already_exists);
  for (const char* bad : {"10.0.0.0", "10.0.0.15", "10.0.0.16", "1.2.3.4", "fd00::1:0", "x"}) {
    INFO(bad);
    CHECK(a.claim_ip(bad).error().code == Code::invalid);
  }
  std::set<std::string> taken;
  for (int i = 0; i < 13; ++i) taken.insert(a.allocate_next_ip(IpFamily::v4).value());
  CHECK(taken.size() == 13);
  CHECK_FALSE(taken.contains("10.0.0.1"));
  CHECK_FALSE(taken.contains("10.0.0.15"));
  CHECK(a.allocate_next_ip(IpFamily::v4).error().message == "range is full");
  a.release_ip("10.0.0.7");
  CHECK(a.allocate_next_ip(IpFamily::v4).value() == "10.0.0.7");
  CHECK(a.allocate_next_ip(IpFamily::v6).value().starts_with("fd00::"));

  std::set<int> ports;
  for (int i = 0; i < 4; ++i) ports.insert(a.allocate_next_port().value());
  CHECK(ports == std::set<int>{30000, 30001, 30002, 30003});
  CHECK_FALSE(a.allocate_next_port().has_value());
  CHECK(a.claim_port(30000).error().code == Code::already_exists);
  CHECK(a.claim_port(29999).error().code == Code::invalid);
  for (const char* bad :
       {"", "10.0.0.0", "10.0.0.0/33", "10.0.0.0/31", "a/b", "10.0.0.0/8,10.1.0.0/16"}) {
    INFO(bad);
    CHECK_FALSE(ServiceAllocator::make(random, bad, 1, 2).has_value());
  }
}

TEST_CASE("additional ServiceCIDRs") {
  SeededRandom random(1);
  auto a = ServiceAllocator::make(random, "10.0.0.0/30", 1, 2).value();
  REQUIRE(a.claim_ip("10.0.0.1").has_value());
  REQUIRE(a.allocate_next_ip(IpFamily::v4).value() == "10.0.0.2");
  CHECK(a.allocate_next_ip(IpFamily::v4).error().message == "range is full");
  CHECK(a.claim_ip("10.1.0.1").error().code == Code::invalid);
  a.set_ranges({"10.0.0.0/30", "10.0.0.0/29", "10.1.0.0/30"});
  CHECK(a.claim_ip("10.1.0.1").has_value());
  CHECK(a.claim_ip("10.0.0.2").error().code == Code::already_exists);
  a.set_reserved("10.0.0.4", true);
  CHECK(a.claim_ip("10.0.0.4").error().code == Code::already_exists);
  std::set<std::string> rest;
  for (int i = 0; i < 4; ++i) rest.insert(a.allocate_next_ip(IpFamily::v4).value());
  CHECK(rest == std::set<std::string>{"10.0.0.3", "10.0.0.5", "10.0.0.6", "10.1.0.2"});
  CHECK_FALSE(a.allocate_next_ip(IpFamily::v4).has_value());
  a.release_ip("10.0.0.2");  // in both ranges
  CHECK(a.allocate_next_ip(IpFamily::v4).value() == "10.0.0.2");
  a.set_ranges({});
  CHECK(a.claim_ip("10.1.0.1").error().code == Code::invalid);
}

TEST_CASE("a new ServiceCIDR excludes the used addresses of one that it encloses") {
  SeededRandom random(1);
  auto a = ServiceAllocator::make(random, "10.0.0.0/30", 1, 2).value();
  a.set_ranges({"10.1.0.0/30"});
  for (int i = 0; i < 4; ++i) REQUIRE(a.allocate_next_ip(IpFamily::v4).has_value());
  a.set_ranges({"10.1.0.0/30", "10.1.0.0/29"});
  for (int i = 0; i < 4; ++i) REQUIRE(a.allocate_next_ip(IpFamily::v4).has_value());
  CHECK_FALSE(a.allocate_next_ip(IpFamily::v4).has_value());
}

TEST_CASE("dynamic allocation avoids the static band") {
  SeededRandom random(1);
  auto a = ServiceAllocator::make(random, "10.96.0.0/16", 30000, 32767).value();
  for (int i = 0; i < 200; ++i) {
    const std::string ip = a.allocate_next_ip(IpFamily::v4).value();
    INFO(ip);
    CHECK_FALSE(ip.starts_with("10.96.0."));
    CHECK(a.allocate_next_port().value() >= 30086);
  }
}

TEST_CASE("selectors are evaluated on encoded objects") {
  const auto* pods = api::find_resource("", "v1", "pods");
  store::Item item;
  item.value =
      R"({"kind":"Pod","metadata":{"name":"p","namespace":"d","labels":{"app":"web","n":"7"}},"spec":{"nodeName":"n1"},"status":{"phase":"Running"}})";
  const struct {
    const char* labels;
    const char* fields;
    bool match;
  } cases[] = {
      {"", "", true},
      {"app=web", "", true},
      {"app==web,n!=8", "", true},
      {"app!=web", "", false},
      {"other!=web", "", true},
      {"app in (web,api)", "", true},
      {"app notin (web)", "", false},
      {"x notin (web)", "", true},
      {"app", "", true},
      {"!app", "", false},
      {"n>6", "", true},
      {"n<7", "", false},
      {"", "metadata.name=p", true},
      {"", "metadata.name!=p", false},
      {"", "spec.nodeName=n1,status.phase=Running", true},
      {"", "status.phase!=Running", false},
      {"", "spec.hostNetwork=false", true},
      {"", "spec.hostNetwork=true", false},
      {"", "status.podIP=", true},
      {"app=web", "spec.nodeName=n2", false},
  };
  for (const auto& c : cases) {
    INFO(c.labels << " / " << c.fields);
    const auto selection = Selection::make(*pods, c.labels, c.fields);
    REQUIRE(selection.has_value());
    CHECK(selection->matches(item) == c.match);
  }
  const auto named = Selection::make(*pods, "", "metadata.name=p").value();
  CHECK(named.range(*pods, "d").begin == "/core/pods/d/p");
  CHECK(named.range(*pods, "").begin == "/core/pods/");
  const auto on_node = Selection::make(*pods, "", "spec.nodeName=n1").value();
  CHECK(on_node.attribute() == std::pair<std::string, std::string>("spec.nodeName", "n1"));
  CHECK(Selection::make(*pods, "a in", "").error().code == Code::bad_request);
  CHECK(Selection::make(*pods, "", "a").error().code == Code::bad_request);
}

TEST_CASE("a selector uses the node index only for kinds that fill it") {
  api::Resource requests = *api::find_resource("", "v1", "pods");
  requests.group = "certificates.k8s.io";
  requests.plural = "podcertificaterequests";
  CHECK_FALSE(Selection::make(requests, "", "spec.nodeName=n1").value().attribute().has_value());
}

TEST_CASE("autoscaling/v1 preserves v2-only fields") {
  const auto* v1 = api::find_resource("autoscaling", "v1", "horizontalpodautoscalers");
  Value doc = parse(R"({"kind":"HorizontalPodAutoscaler","apiVersion":"autoscaling/v2","metadata":{
    "name":"h"},"spec":{"maxReplicas":3,"metrics":[
    {"type":"Resource","resource":{"name":"cpu","target":{"type":"Utilization","averageUtilization":50}}},
    {"type":"Pods","pods":{"metric":{"name":"m"},"target":{"type":"AverageValue","averageValue":"10"}}},
    {"type":"Object","object":{"describedObject":{"kind":"Service","name":"s"},"metric":{"name":"r"},
      "target":{"type":"Value","value":"5"}}}],"behavior":{"scaleDown":{"stabilizationWindowSeconds":5}}}})");
  const Value before = doc;
  to_served(*v1, doc);
  CHECK(doc["apiVersion"].as_string() == "autoscaling/v1");
  CHECK(doc["spec"]["targetCPUUtilizationPercentage"].as_int() == 50);
  CHECK_FALSE(doc["spec"].has("metrics"));
  to_stored(*v1, doc);
  CHECK(doc == before);
}

}  // namespace skiff::registry::helpers_test
