// Two API servers on one store: a concurrent write may change an object after a write to it was
// admitted.
#include <catch2/catch_test_macros.hpp>

#include "cluster.hpp"

namespace skiff::test::two_servers_test {
namespace {

constexpr const char* kRoles = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles";
constexpr const char* kBindings =
    "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings";

class SecondServer {
 public:
  explicit SecondServer(Cluster& cluster) : cluster_(cluster), group_(cluster.io().get_executor()) {
    registry::Options options;
    registry_ = std::make_unique<registry::Registry>(cluster.env(), cluster.store(), options);
    REQUIRE(cluster.run(registry_->start(group_)).has_value());
    apiserver::Options o;
    o.static_tokens.push_back({"jane", {"jane", "", {"developers"}, {}}});
    api_ = std::make_unique<apiserver::ApiServer>(cluster.env(), *registry_, nullptr, std::move(o));
  }
  ~SecondServer() {
    group_.cancel();
    cluster_.run(group_.join());
  }
  SecondServer(const SecondServer&) = delete;
  SecondServer& operator=(const SecondServer&) = delete;

  apiserver::ApiServer& api() { return *api_; }

 private:
  Cluster& cluster_;
  TaskGroup group_;
  std::unique_ptr<registry::Registry> registry_;
  std::unique_ptr<apiserver::ApiServer> api_;
};

http::Request patch(std::string body) {
  http::Request r;
  r.method = http::Method::patch;
  r.method_name = "PATCH";
  r.path = r.target = std::string(kRoles) + "/shared";
  r.headers.add("Authorization", "Bearer jane");
  r.headers.add("Content-Type", "application/json-patch+json");
  r.body = std::move(body);
  return r;
}

Task<void> serve(apiserver::ApiServer* api, http::Request r, Recorder* out) {
  co_await api->handle(std::move(r), *out);
}

}  // namespace

TEST_CASE("two permitted patches cannot combine into an RBAC escalation") {
  Cluster c;
  SecondServer other(c);
  // Jane may read secrets and delete pods, not delete secrets.
  const auto create = [&](const char* path, const char* body) {
    REQUIRE(c.send("POST", path, body).status == 201);
  };
  create(kRoles, R"({"metadata":{"name":"jane"},"rules":[
      {"apiGroups":[""],"resources":["pods"],"verbs":["get","delete"]},
      {"apiGroups":[""],"resources":["secrets"],"verbs":["get"]},
      {"apiGroups":["rbac.authorization.k8s.io"],"resources":["roles"],"verbs":["get","patch"]}]})");
  create(kBindings, R"({"metadata":{"name":"jane"},
      "roleRef":{"apiGroup":"rbac.authorization.k8s.io","kind":"Role","name":"jane"},
      "subjects":[{"kind":"User","name":"jane"}]})");
  create(kRoles, R"({"metadata":{"name":"shared"},"rules":[
      {"apiGroups":[""],"resources":["pods"],"verbs":["get"]}]})");

  // Both are admitted before either is committed.
  Recorder one;
  Recorder two;
  TaskGroup both(c.io().get_executor());
  both.spawn("one", serve(&c.api(), patch(R"([{"op":"replace","path":"/rules/0/resources/0",
      "value":"secrets"}])"),
                          &one));
  both.spawn("two", serve(&other.api(), patch(R"([{"op":"replace","path":"/rules/0/verbs/0",
      "value":"delete"}])"),
                          &two));
  c.run(both.join());

  CHECK(std::min(one.status, two.status) == 200);
  CHECK(std::max(one.status, two.status) == 403);
  const std::string role = c.get(std::string(kRoles) + "/shared").body;
  const bool both_merged =
      role.find("secrets") != std::string::npos && role.find("delete") != std::string::npos;
  CHECK_FALSE(both_merged);
}

}  // namespace skiff::test::two_servers_test
