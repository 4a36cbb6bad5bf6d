// Bodies as generated clients send them.
#include "serializer/protobuf.hpp"

#include <catch2/catch_test_macros.hpp>
#include <random>

#include "support/api_objects.hpp"
#include "unit/controlplane/apiserver/cluster.hpp"

namespace skiff::apiserver::protobuf_test {
namespace {

std::string varint(std::uint64_t v) {
  std::string out;
  for (; v >= 0x80; v >>= 7U) out += static_cast<char>((v & 0x7FU) | 0x80U);
  return out + static_cast<char>(v);
}
std::string bytes(int number, const std::string& payload) {
  return varint(static_cast<std::uint64_t>(number) << 3U | 2U) + varint(payload.size()) + payload;
}
std::string integer(int number, std::uint64_t value) {
  return varint(static_cast<std::uint64_t>(number) << 3U) + varint(value);
}
std::string body(const std::string& version, const std::string& kind, const std::string& raw) {
  return std::string("k8s\0", 4) + bytes(1, bytes(1, version) + bytes(2, kind)) + bytes(2, raw) +
         bytes(3, "") + bytes(4, "");
}

// Protobuf cannot tell an empty list or map from none.
void drop_empty(api::Value& v) {
  if (v.is_array()) {
    for (api::Value& item : v.mutable_items()) drop_empty(item);
  } else if (v.is_object()) {
    for (api::Member& m : v.mutable_members()) drop_empty(m.value);
    std::erase_if(v.mutable_members(), [](const api::Member& m) {
      return (m.value.is_array() || m.value.is_object()) && m.value.empty();
    });
  }
}

}  // namespace

TEST_CASE("a config map from protobuf") {
  const std::string metadata = bytes(1, "a") + bytes(2, "") + bytes(3, "default") + integer(7, 0) +
                               bytes(8, "") + bytes(11, bytes(1, "app") + bytes(2, "web"));
  const auto doc =
      protobuf::parse_body(body("v1", "ConfigMap",
                                bytes(1, metadata) + bytes(2, bytes(1, "k") + bytes(2, "v")) +
                                    bytes(3, bytes(1, "b") + bytes(2, "\x01\x02"))));
  REQUIRE(doc.has_value());
  CHECK(*doc == api::parse_json(R"({"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"a",
      "namespace":"default","labels":{"app":"web"}},"data":{"k":"v"},
      "binaryData":{"b":"AQI="}})")
                    .value());
}

TEST_CASE("a deployment from protobuf: numbers, quantities, int-or-strings, times") {
  const std::string container = bytes(1, "c") + bytes(2, "i") +
                                bytes(8, bytes(1, bytes(1, "cpu") + bytes(2, bytes(1, "100m"))));
  const std::string pod_template = bytes(2, bytes(2, container));
  const std::string rolling = bytes(1, integer(1, 1) + integer(2, 0) + bytes(3, "25%"));
  const std::string strategy = bytes(1, "RollingUpdate") + bytes(2, rolling);
  const std::string spec =
      integer(1, 3) + bytes(3, pod_template) + bytes(4, strategy) + integer(7, 0);
  const std::string metadata = bytes(1, "d") + bytes(8, integer(1, 1767225600));
  const auto doc =
      protobuf::parse_body(body("apps/v1", "Deployment", bytes(1, metadata) + bytes(2, spec)));
  REQUIRE(doc.has_value());
  CHECK((*doc)["metadata"]["creationTimestamp"].as_string() == "2026-01-01T00:00:00Z");
  CHECK((*doc)["spec"]["replicas"].as_int() == 3);
  CHECK((*doc)["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"].as_string() == "25%");
  const api::Value& c = (*doc)["spec"]["template"]["spec"]["containers"].items()[0];
  CHECK(c["resources"]["limits"]["cpu"].as_string() == "100m");
}

TEST_CASE("embedded structs are nested messages") {
  // A volume's source: {"name":"v","emptyDir":{}} is field 2 holding field 2.
  const std::string volume = bytes(1, "v") + bytes(2, bytes(2, ""));
  const std::string spec = bytes(1, volume);
  const auto doc = protobuf::parse_body(body("v1", "Pod", bytes(2, spec)));
  REQUIRE(doc.has_value());
  CHECK((*doc)["spec"]["volumes"].items()[0] ==
        api::parse_json(R"({"name":"v","emptyDir":{}})").value());
}

TEST_CASE("invalid protobuf is rejected") {
  const std::string good = body("v1", "ConfigMap", bytes(1, bytes(1, "a")));
  for (std::size_t cut = 0; cut < good.size(); ++cut) {
    INFO(cut);
    (void)protobuf::parse_body(good.substr(0, cut));  // must not crash
  }
  CHECK(protobuf::parse_body("").error().code == Code::bad_request);
  CHECK(protobuf::parse_body("{}").error().code == Code::bad_request);
  CHECK(protobuf::parse_body(body("v1", "Nothing", "")).error().code == Code::bad_request);
  CHECK(protobuf::parse_body(body("v1", "ConfigMap", "\xff\xff\xff")).error().code ==
        Code::bad_request);
  CHECK(protobuf::parse_body(body("v1", "ConfigMap", integer(1, 5))).error().code ==
        Code::bad_request);  // metadata cannot be a number
  std::string deep;
  for (int i = 0; i < 500; ++i) deep = bytes(1, deep);
  (void)protobuf::parse_body(body("v1", "ConfigMap", deep));
}

TEST_CASE("every kind round-trips through protobuf") {
  std::mt19937 random(1);
  for (const api::Resource& r : api::resources()) {
    // The JSONSchemaProps union types of CRDs have their own test.
    if (!protobuf::supports_resource(r) || r.plural == "customresourcedefinitions") continue;
    for (int round = 0; round < 8; ++round) {
      std::vector<std::uint8_t> bytes(4000);
      for (std::uint8_t& b : bytes) b = static_cast<std::uint8_t>(random());
      api::test::Choices choices(bytes);
      api::Value doc = api::test::ObjectMaker(choices).object(*r.type, 0);
      doc.set("kind", r.kind);
      doc.set("apiVersion",
              api::GroupVersion{std::string(r.group), std::string(r.version)}.to_string());
      if (!api::decode(*r.type, doc, nullptr)) continue;
      // As upstream, protobuf has kind and apiVersion only in the envelope.
      if (doc["spec"].has("volumeClaimTemplates")) {
        for (api::Value& claim :
             doc.member("spec").member("volumeClaimTemplates").mutable_items()) {
          claim.erase("kind");
          claim.erase("apiVersion");
        }
      }
      auto back = protobuf::parse_body(http::join(protobuf::write_body(api::Object::make(doc))));
      INFO(r.kind << " " << api::to_json(doc));
      REQUIRE(back.has_value());
      REQUIRE(api::decode(*r.type, *back, nullptr).has_value());
      INFO(api::test::difference(api::to_json(doc), api::to_json(*back)));
      drop_empty(doc);
      drop_empty(*back);
      CHECK(*back == doc);
    }
  }
}

TEST_CASE("CRD schemas and their union types round-trip through protobuf") {
  const api::Resource& r =
      *api::find_kind("apiextensions.k8s.io", "v1", "CustomResourceDefinition");
  api::Value doc = *api::parse_json(R"({"kind":"CustomResourceDefinition",
    "apiVersion":"apiextensions.k8s.io/v1","spec":{"versions":[{"name":"v1","schema":{
    "openAPIV3Schema":{"type":"object","default":{"a":[1]},"properties":{
      "list":{"type":"array","items":{"type":"string"}},
      "tuple":{"items":[{"type":"string"},{"type":"integer"}],"additionalItems":false},
      "map":{"additionalProperties":{"type":"number","minimum":0.5}},
      "open":{"additionalProperties":true,"dependencies":{"a":["b","c"],"d":{"minLength":1}}}
    }}}}]}})");
  REQUIRE(api::decode(*r.type, doc, nullptr).has_value());
  auto back = protobuf::parse_body(http::join(protobuf::write_body(api::Object::make(doc))));
  REQUIRE(back.has_value());
  REQUIRE(api::decode(*r.type, *back, nullptr).has_value());
  CHECK(api::to_json(*back) == api::to_json(doc));
}

TEST_CASE("a long protobuf list keeps every length and the managed fields") {
  std::vector<api::Value> maps;
  for (const std::size_t size : {0, 120, 127, 128, 16'380, 16'384, 70'000, 1}) {
    maps.push_back(*api::parse_json(
        R"({"metadata":{"managedFields":[{"fieldsV1":{"k:\"a\"":{}}}]},"data":{"a":")" +
        std::string(size, 'x') + "\"}}"));
  }
  const auto list = protobuf::parse_body(
      http::join(protobuf::write_list("v1", "ConfigMap", {}, maps.size(),
                                      [&](std::size_t i) { return api::Object::make(maps[i]); })));
  REQUIRE(list.has_value());
  CHECK((*list)["items"] == api::Value::array(maps));
}

TEST_CASE("large values are not copied into protobuf, and keep their places") {
  const std::string large(40'000, 'x');
  const auto doc = api::Value::object(
      {{"kind", "ConfigMap"},
       {"apiVersion", "v1"},
       {"data", api::Value::object({{"a", large}, {"b", "small"}, {"c", "\n" + large}})},
       {"binaryData", api::Value::object({{"d", large}, {"e", "eA=="}, {"f", large + "eA=="}})}});
  api::ObjectPtr object = api::Object::make(doc);
  const char* stored = (*object)["data"]["a"].as_string().begin();
  const http::Buffers body = protobuf::write_body(std::exchange(object, nullptr));
  const http::Buffers event = protobuf::write_event("ADDED", body);
  CHECK(std::ranges::count(event, stored, [](const auto& b) { return b.bytes().data(); }) == 1);
  CHECK((protobuf::parse_body(http::join(body)).value() == doc));
  CHECK((http::join(event) == http::join(protobuf::write_event("ADDED", {http::join(body)}))));
  const std::string frame = http::join(event);
  std::size_t length = 0;
  for (const unsigned char byte : frame.substr(0, 4)) length = length << 8U | byte;
  CHECK(length == frame.size() - 4);
  CHECK(frame.ends_with(http::join(body)));
}

TEST_CASE("a protobuf list copies a long continue token") {
  const std::string token(40'000, 'x');
  const auto metadata = api::Value::object({{"continue", token}});
  const char* given = metadata["continue"].as_string().begin();
  const http::Buffers list = protobuf::write_list("v1", "Pod", metadata, 0, nullptr);
  CHECK(std::ranges::count(list, given, [](const auto& b) { return b.bytes().data(); }) == 0);
  CHECK(http::join(list).ends_with(token));
}

TEST_CASE("clients that ask for protobuf get objects and lists in it") {
  test::Cluster cluster;
  CHECK(cluster
            .send("POST", "/api/v1/namespaces/default/configmaps",
                  R"({"metadata":{"name":"a"},"data":{"k":"v"}})")
            .status == 201);
  const auto get = [&](std::string target, std::string accept) {
    test::Call call{.target = std::move(target)};
    call.headers.add("Accept", std::move(accept));
    return cluster.send_request(std::move(call));
  };
  constexpr const char* kProtobuf = "application/vnd.kubernetes.protobuf";
  const auto one =
      get("/api/v1/namespaces/default/configmaps/a", std::string(kProtobuf) + ",application/json");
  CHECK(one.headers.get("Content-Type") == kProtobuf);
  const auto doc = protobuf::parse_body(one.body);
  REQUIRE(doc.has_value());
  CHECK((*doc)["data"]["k"].as_string() == "v");
  CHECK_FALSE((*doc)["metadata"]["resourceVersion"].as_string().empty());

  const auto list = get("/api/v1/namespaces/default/configmaps", kProtobuf);
  const auto items = protobuf::parse_body(list.body);
  REQUIRE(items.has_value());
  CHECK((*items)["kind"].as_string() == "ConfigMapList");
  CHECK((*items)["items"].items()[0]["metadata"]["name"].as_string() == "a");

  const std::string partial =
      std::string(kProtobuf) + ";as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";
  const auto metadata =
      protobuf::parse_body(get("/api/v1/namespaces/default/configmaps", partial).body);
  REQUIRE(metadata.has_value());
  CHECK((*metadata)["kind"].as_string() == "PartialObjectMetadataList");
  CHECK((*metadata)["items"].items()[0]["metadata"]["name"].as_string() == "a");
  CHECK_FALSE((*metadata)["items"].items()[0].has("data"));
}

}  // namespace skiff::apiserver::protobuf_test
