// Records that are already in the store and cannot be decoded.
#include <catch2/catch_test_macros.hpp>

#include "cluster.hpp"

namespace skiff::test::corrupt_record_test {
namespace {

void store_raw_record(Cluster& cluster, std::string key, std::string value) {
  std::vector<store::Op> ops(1);
  ops.front().key = std::move(key);
  ops.front().value = std::move(value);
  REQUIRE(cluster.run(cluster.store().commit(std::move(ops))).front().has_value());
}

}  // namespace

TEST_CASE("corrupt custom resources can be listed and deleted") {
  Cluster cluster;
  const std::string crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
  const char* crd = R"({"metadata":{"name":"things.example.com"},"spec":{"group":"example.com",
      "scope":"Namespaced","names":{"plural":"things","kind":"Thing"},"versions":[{"name":"v1",
      "served":true,"storage":true,"schema":{"openAPIV3Schema":{"type":"object",
      "x-kubernetes-preserve-unknown-fields":true}}}]}})";
  REQUIRE(cluster.send("POST", crds, crd).status == 201);
  const char* established = R"({"status":{"acceptedNames":{"plural":"things","kind":"Thing",
      "singular":"thing","listKind":"ThingList"},"conditions":[
      {"type":"Established","status":"True"},{"type":"NamesAccepted","status":"True"}]}})";
  REQUIRE(cluster
              .send("PATCH", crds + "/things.example.com/status", established,
                    "application/merge-patch+json")
              .status == 200);
  const std::string things = "/apis/example.com/v1/namespaces/default/things";
  const std::string intact = R"({"kind":"Thing","apiVersion":"example.com/v1",)"
                             R"("metadata":{"name":"a","namespace":"default"},"spec":1,)";
  const std::string records[] = {
      intact + R"("a"b":1})", intact + R"("a\":1})", intact + R"("a\q":1})",
      intact + "\"a\n\":1}",  R"({"kind)",           "[]"};
  for (const std::string& record : records) {
    INFO(record);
    store_raw_record(cluster, "/example.com/things/default/a", record);
    const auto list = api::parse_json(cluster.get(things).body);
    REQUIRE(list.has_value());
    REQUIRE((*list)["items"].size() == 1);
    const api::Value& item = (*list)["items"].items().front();
    CHECK(item["metadata"]["namespace"].as_string() == "default");
    CHECK(item["metadata"]["annotations"].has("skiff.io/corrupt-record"));
    CHECK(item["spec"].as_int() == (record.starts_with(intact) ? 1 : 0));
    CHECK(cluster.get(things + "?labelSelector=a=b").status == 200);
    CHECK(cluster.send("DELETE", things + "/a", "").status == 200);
    CHECK(cluster.get(things + "/a").status == 404);
  }
}

TEST_CASE("corrupt built-in objects can be listed and deleted") {
  Cluster cluster;
  for (const std::string plural : {"configmaps", "pods", "services"}) {
    for (const char* record : {R"({"a"b":1})", R"({"metadata":{"name":a}})", R"({"kind)", "[]"}) {
      INFO(plural + " " + record);
      store_raw_record(cluster, "/core/" + plural + "/default/a", record);
      const std::string path = "/api/v1/namespaces/default/" + plural;
      const auto list = api::parse_json(cluster.get(path).body);
      REQUIRE(list.has_value());
      const api::Value& item = (*list)["items"].items().front();
      CHECK(item["metadata"]["name"].as_string() == "a");
      CHECK(item["metadata"]["annotations"].has("skiff.io/corrupt-record"));
      CHECK(api::parse_json(cluster.get(path + "/a").body).has_value());
      CHECK(cluster.send("DELETE", path + "/a", "").status == 200);
      CHECK(cluster.get(path + "/a").status == 404);
    }
  }
}

}  // namespace skiff::test::corrupt_record_test
