// The parts of node name bindings that depend on time. e2e.node_identity covers joining.
#include "skiff/controlplane/apiserver/node_bindings.hpp"

#include <catch2/catch_test_macros.hpp>

#include "cluster.hpp"

namespace skiff::test::node_bindings_test {
namespace {

struct BindingsFixture {
  Cluster cluster;
  apiserver::NodeBindings bindings{cluster.registry()};

  bool succeeds(Task<Result<void>> task) { return cluster.run(std::move(task)).has_value(); }
  bool bind(const std::string& name, const std::string& key) {
    return succeeds(bindings.bind_agent(name, key));
  }
  bool accepts(const std::string& name, const std::string& key) {
    return bindings.check_key(name, key).has_value();
  }
  void create_node(const std::string& name) {
    const api::Value node =
        api::Value::object({{"metadata", api::Value::object({{"name", name}})}});
    REQUIRE(cluster.send("POST", "/api/v1/nodes", api::to_json(node)).status == 201);
  }
  void delete_node(const std::string& name) {
    REQUIRE(cluster.send("DELETE", "/api/v1/nodes/" + name, "").status == 200);
  }
  bool is_bound(const std::string& name) { return !accepts(name, "unknown"); }
};

}  // namespace

TEST_CASE_METHOD(BindingsFixture, "a node name is released if its Node is never created") {
  REQUIRE(bind("a", "first"));
  cluster.clock().jump_wall(9min);
  const Result<void> early = cluster.run(bindings.bind_agent("a", "second"));
  REQUIRE(early.has_error());
  CHECK(early.error().message.find("the name is released at") != std::string::npos);
  CHECK(!succeeds(bindings.check_server("a")));
  cluster.clock().jump_wall(2min);
  CHECK(accepts("a", "first"));
  REQUIRE(bind("a", "second"));
  CHECK(!accepts("a", "first"));
  CHECK(!succeeds(bindings.renew("a", "first", "third")));
}

TEST_CASE_METHOD(BindingsFixture, "a node name is held until its Node is deleted") {
  REQUIRE(bind("a", "first"));
  create_node("a");
  cluster.clock().jump_wall(24h * 500);
  CHECK(!bind("a", "second"));
  delete_node("a");
  REQUIRE(bind("a", "second"));
  // The deletion of the earlier Node does not release the name a second time.
  CHECK(!bind("a", "third"));
  create_node("a");
  delete_node("a");
  CHECK(bind("a", "third"));
}

TEST_CASE_METHOD(BindingsFixture, "a node name of a server is held until it is removed") {
  REQUIRE(bind("a", "agent"));
  cluster.clock().jump_wall(11min);
  REQUIRE(succeeds(bindings.bind_server("a", {"api.example.com"})));
  cluster.clock().jump_wall(24h * 500);
  CHECK(!bind("a", "agent"));
  CHECK(!bind("api.example.com", "other"));
  REQUIRE(succeeds(bindings.release_server("a")));
  CHECK(!accepts("a", "agent"));
  CHECK(bind("a", "other"));
  CHECK(bind("api.example.com", "other"));
  CHECK(!succeeds(bindings.release_server("a")));
}

TEST_CASE_METHOD(BindingsFixture, "a node name binding is pruned after its certificates expire") {
  for (const char* name : {"gone", "registered", "renewed"}) REQUIRE(bind(name, "key"));
  REQUIRE(succeeds(bindings.bind_server("server", {})));
  create_node("registered");
  cluster.clock().jump_wall(24h * 366);
  REQUIRE(succeeds(bindings.renew("renewed", "key", "key")));
  REQUIRE(bind("x", "key"));
  CHECK(is_bound("gone"));
  cluster.clock().jump_wall(24h * 35);
  REQUIRE(bind("y", "key"));
  CHECK(!is_bound("gone"));
  for (const char* name : {"registered", "renewed", "server", "x", "y"}) CHECK(is_bound(name));
}

}  // namespace skiff::test::node_bindings_test
