// Tests the registry's pure helpers.
#include <catch2/catch_test_macros.hpp>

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
  CHECK(scan::find(json, {"n"}) == "-12");
  CHECK(scan::text(scan::find(json, {"t"})) == "true");
  CHECK(scan::text(scan::find(json, {"z"})).empty());
  CHECK(scan::equals(scan::find(json, {"s"}), "g"));
  CHECK(scan::find(json, {"a", "x"}).empty());
  CHECK(scan::find(json, {"s", "x"}).empty());
  CHECK(scan::find("{}", {"s"}).empty());
  CHECK(scan::find(json, {"a", "n"}).empty());  // a member of the enclosing object
  CHECK(scan::find(json, {"l", "p"}).empty());
  CHECK(scan::find(R"({"e":{},"\u006e":1})", {"e", "n"}).empty());
  CHECK(scan::find(R"({"e":{},"\u006e":1})", {"n"}) == "1");
  for (std::size_t size = 0; size < 100; ++size) {
    const std::string text = '"' + std::string(size, 'x') + R"(\"\\")";
    CHECK(scan::find(R"({"a":)" + text + R"(,"b":"c"})", {"a"}) == text);
  }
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
  const auto has_label = [&](std::string metadata) {
    const auto labeled = make_item("", R"({"kind":"K","metadata":)" + metadata + "}", 1, 1);
    return Selection::make(*pods, "a=b", "").value().matches(*labeled);
  };
  CHECK(has_label(R"({"name":"{}","labels":{"a":"b"}})"));
  CHECK_FALSE(has_label(R"({"name":"n"},"labels":{"a":"b"})"));
  CHECK_FALSE(has_label(R"({"name":"n","labels":{},"a":"b"})"));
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
