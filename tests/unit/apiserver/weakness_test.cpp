// A regression request for each class of published kube-apiserver vulnerability (listed in
// docs/security.md).
#include <catch2/catch_test_macros.hpp>

#include "cluster.hpp"

namespace skiff::test {
namespace {

constexpr const char* kBoats = R"({"apiVersion":"apiextensions.k8s.io/v1",
"kind":"CustomResourceDefinition","metadata":{"name":"boats.example.com"},
"spec":{"group":"example.com","scope":"Cluster",
"names":{"plural":"boats","singular":"boat","kind":"Boat","listKind":"BoatList"},
"versions":[{"name":"v1","served":true,"storage":true,
"schema":{"openAPIV3Schema":{"type":"object","x-kubernetes-preserve-unknown-fields":true}}}]}})";

TEST_CASE("objects of the cluster are not reached through a namespace (CVE-2019-11247)") {
  Cluster c;
  CHECK(c.get("/api/v1/namespaces/default/nodes").status == 404);
  CHECK(c.get("/api/v1/namespaces/default/persistentvolumes/a").status == 404);
  const std::string definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
  REQUIRE(c.send("POST", definitions, kBoats).status == 201);
  CHECK(c.get("/apis/example.com/v1/namespaces/default/boats/a").status == 404);
}

TEST_CASE("a path does not lead out of its resource (CVE-2022-3162)") {
  Cluster c;
  for (const char* path : {"/api/v1/namespaces/default/configmaps/..%2f..%2fsecrets",
                           "/api/v1/namespaces/default/configmaps/../secrets/a",
                           "/api/v1/namespaces/..%2fkube-system/configmaps/a"}) {
    CAPTURE(path);
    const int status = c.get(path).status;
    CHECK(status >= 400);
    CHECK(status < 500);
  }
}

TEST_CASE("documents that grow when they are read are refused (CVE-2019-11253)") {
  Cluster c;
  std::string bomb = "a: &a [x,x,x,x,x,x,x,x,x]\n";
  for (char name = 'b'; name <= 'k'; ++name) {
    const std::string before(1, static_cast<char>(name - 1));
    bomb += std::string(1, name) + ": &" + name + " [";
    for (int i = 0; i < 9; ++i) bomb += (i == 0 ? "*" : ",*") + before;
    bomb += "]\n";
  }
  bomb += "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: bomb}\n";
  const auto answer =
      c.send("POST", "/api/v1/namespaces/default/configmaps", bomb, "application/yaml");
  CHECK(answer.status >= 400);
  CHECK(answer.status < 500);
}

TEST_CASE("patches of many operations are refused (CVE-2019-1002100)") {
  Cluster c;
  const std::string maps = "/api/v1/namespaces/default/configmaps";
  REQUIRE(c.send("POST", maps, R"({"metadata":{"name":"a"},"data":{"k":"v"}})").status == 201);
  std::string patch = "[";
  for (int i = 0; i <= 10'000; ++i) {
    patch += (i == 0 ? "" : ",") + std::string(R"({"op":"test","path":"/data/k","value":"v"})");
  }
  const auto answer = c.send("PATCH", maps + "/a", patch + "]", "application/json-patch+json");
  CHECK(answer.status >= 400);
  CHECK(answer.status < 500);
}

TEST_CASE("nobody says himself who he is (the front proxy's headers)") {
  Cluster c;
  Call call{.target = "/api/v1/secrets"};
  call.headers.add("X-Remote-User", "admin");
  call.headers.add("X-Remote-Group", "system:masters");
  CHECK(c.ask(call, "").status == 401);
  CHECK(c.ask(call, "jane").status == 403);
  call.headers.add("Impersonate-User", "admin");
  call.headers.add("Impersonate-Group", "system:masters");
  CHECK(c.ask(call, "jane").status == 403);
}

TEST_CASE("nobody hands out what he does not have (CVE-2018-1002105's prize)") {
  Cluster c;
  const std::string roles = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
  const std::string bindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
  REQUIRE(c.send("POST", roles, R"({"metadata":{"name":"binder"},"rules":[{"apiGroups":
["rbac.authorization.k8s.io"],"resources":["*"],"verbs":["create","get"]}]})")
              .status == 201);
  REQUIRE(c.send("POST", bindings, R"({"metadata":{"name":"jane"},"subjects":[{"kind":"User",
"apiGroup":"rbac.authorization.k8s.io","name":"jane"}],"roleRef":{"kind":"ClusterRole",
"apiGroup":"rbac.authorization.k8s.io","name":"binder"}})")
              .status == 201);
  Call call{.method = "POST", .target = bindings};
  call.headers.add("Content-Type", "application/json");
  call.body = R"({"metadata":{"name":"more"},"subjects":[{"kind":"User","name":"jane","apiGroup":
"rbac.authorization.k8s.io"}],"roleRef":{"kind":"ClusterRole","name":"cluster-admin","apiGroup":
"rbac.authorization.k8s.io"}})";
  CHECK(c.ask(call, "jane").status == 403);
  call.target = roles;
  call.body = R"({"metadata":{"name":"more"},"rules":[{"apiGroups":["*"],"resources":["*"],
"verbs":["*"]}]})";
  CHECK(c.ask(call, "jane").status == 403);
}

}  // namespace
}  // namespace skiff::test
