// Several servers must behave like a single one, even if their copies lag or they have no quorum.
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>
#include <catch2/generators/catch_generators_range.hpp>

#include "replicas.hpp"
#include "skiff/controlplane/registry/admission.hpp"

namespace skiff::test::replicas_test {
namespace {

const std::string kNamespace = "/api/v1/namespaces/default";
const std::string kMaps = kNamespace + "/configmaps";
const std::string kPods = kNamespace + "/pods";
const std::string kQuotas = kNamespace + "/resourcequotas";
const std::string kAccounts = kNamespace + "/serviceaccounts";
const std::string kRoleBindings = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
const std::string kBudgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
const std::string kCrds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const std::string kWidgets = "/apis/example.com/v1/namespaces/default/widgets";

std::string named(const std::string& name, const std::string& rest = "") {
  return R"({"metadata":{"name":")" + name + "\"}" + (rest.empty() ? "" : ",") + rest + "}";
}

std::string data(const std::string& value) { return R"("data":{"v":")" + value + "\"}"; }

std::string pod(const std::string& name) {
  return named(name, R"("spec":{"nodeName":"n","containers":[{"name":"c","image":"x"}]})");
}

std::string role_binding(const std::string& subject) {
  return named("grant", R"("roleRef":{"kind":"ClusterRole","name":"cluster-admin"},"subjects":[)" +
                            subject + "]");
}
const std::string kNodePort =
    R"("spec":{"type":"NodePort","ports":[{"port":80,"nodePort":30080}]})";
const std::string kJane = R"({"kind":"User","name":"jane"})";

api::Value json(const Recorder& response) { return api::parse_json(response.body).value(); }

// Requires that the request succeeds.
Recorder send_to_leader(Replicas& r, std::string method, std::string path, std::string body = "") {
  Recorder response =
      r.send(0, Replicas::call(std::move(method), std::move(path), std::move(body)));
  INFO(response.body);
  REQUIRE(response.status / 100 == 2);
  return response;
}

void make_running_pod(Replicas& r, const std::string& name) {
  send_to_leader(r, "POST", kPods, pod(name));
  send_to_leader(
      r, "PATCH", kPods + "/" + name + "/status",
      R"({"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}})");
}

void make_budget(Replicas& r, int allowed) {
  send_to_leader(r, "POST", kBudgets, named("b", R"("spec":{"minAvailable":2,"selector":{}})"));
  send_to_leader(r, "PATCH", kBudgets + "/b/status",
                 R"({"status":{"observedGeneration":1,"disruptionsAllowed":)" +
                     std::to_string(allowed) + "}}");
}

std::string widget_versions(const std::string& properties) {
  return R"("versions":[{"name":"v1","served":true,"storage":true,"schema":{"openAPIV3Schema":
      {"type":"object","properties":{)" +
         properties + "}}}}]";
}

void make_widgets(Replicas& r) {
  send_to_leader(r, "POST", kCrds,
                 named("widgets.example.com",
                       R"("spec":{"group":"example.com",
      "scope":"Namespaced","names":{"plural":"widgets","kind":"Widget"},)" +
                           widget_versions(R"("size":{"type":"integer","maximum":1})") + "}"));
  send_to_leader(r, "PATCH", kCrds + "/widgets.example.com/status", R"({"status":{
      "acceptedNames":{"plural":"widgets","kind":"Widget"},
      "conditions":[{"type":"Established","status":"True"}]}})");
}

std::string token_of_new_account(Replicas& r) {
  send_to_leader(r, "POST", kAccounts, named("s"));
  send_to_leader(r, "POST", kRoleBindings,
                 role_binding(R"({"kind":"ServiceAccount","name":"s","namespace":"default"})"));
  return json(
             send_to_leader(r, "POST", kAccounts + "/s/token", R"({"spec":{}})"))["status"]["token"]
      .as_string();
}

// Spreads the calls over all servers, and counts the statuses.
std::map<int, int> send_concurrently(Replicas& r, const std::vector<Call>& calls) {
  std::vector<Recorder> responses(calls.size());
  TaskGroup group(r.env.executor);
  for (std::size_t i = 0; i < calls.size(); ++i) {
    group.spawn("request", r.serve(i % Replicas::kCount, calls[i], "admin", &responses[i]));
  }
  r.run(group.join());
  std::map<int, int> counts;
  for (const Recorder& response : responses) ++counts[response.status];
  return counts;
}

std::size_t keys_below(Replicas& r, std::string_view prefix) {
  return r.store(0).range(store::Range::prefix(prefix)).value().items.size();
}

TEST_CASE("a lagging server answers writes as the leader would") {
  Replicas r;
  const std::string one = kMaps + "/c";
  send_to_leader(r, "POST", kMaps, named("c", data("old")));
  SECTION("delete") { CHECK(r.status(1, "DELETE", one) == 200); }
  SECTION("update") { CHECK(r.status(1, "PUT", one, named("c", data("new"))) == 200); }
  SECTION("dry run") { CHECK(r.status(1, "POST", kMaps + "?dryRun=All", named("c")) == 409); }
  SECTION("delete a collection") {
    CHECK(r.status(1, "DELETE", kMaps) == 200);
    CHECK(r.status(0, "GET", one) == 404);
  }
  SECTION("a patch that changes nothing in the outdated copy") {
    r.replicate();
    send_to_leader(r, "PATCH", one, "{" + data("new") + "}");
    CHECK(r.status(1, "PATCH", one, "{" + data("old") + "}") == 200);
    CHECK(json(send_to_leader(r, "GET", one))["data"]["v"].as_string() == "old");
  }
  SECTION("a precondition that only the newest version meets") {
    r.replicate();
    CHECK(r.status(1, "PUT", one, send_to_leader(r, "PATCH", one, "{" + data("new") + "}").body) ==
          200);
  }
  SECTION("an apply to an object that was just deleted") {
    r.replicate();
    send_to_leader(r, "DELETE", one);
    Call apply = Replicas::call("PATCH", one + "?fieldManager=m&force=true");
    apply.body = named("c", R"("apiVersion":"v1","kind":"ConfigMap",)" + data("new"));
    apply.headers.add("Content-Type", "application/apply-patch+yaml");
    CHECK(r.send(1, apply).status == 201);
  }
  SECTION("a node port that was just released") {
    send_to_leader(r, "POST", kNamespace + "/services", named("one", kNodePort));
    r.replicate();
    send_to_leader(r, "DELETE", kNamespace + "/services/one");
    CHECK(r.status(1, "POST", kNamespace + "/services", named("two", kNodePort)) == 201);
  }
  SECTION("the next page of a list") {
    send_to_leader(r, "POST", kMaps, named("d"));
    const std::string token =
        json(send_to_leader(r, "GET", kMaps + "?limit=1"))["metadata"]["continue"].as_string();
    CHECK(r.status(1, "GET", kMaps + "?limit=1&continue=" + token) == 200);
  }
}

TEST_CASE("a lagging server finds the objects of subresources") {
  Replicas r;
  send_to_leader(r, "POST", kAccounts, named("default"));
  send_to_leader(r, "POST", kPods,
                 named("p", R"("spec":{"containers":[{"name":"c","image":"x"}]})"));
  const std::string p = kPods + "/p";
  SECTION("token") {
    CHECK(r.status(1, "POST", kAccounts + "/default/token", R"({"spec":{}})") == 201);
  }
  SECTION("binding") {
    CHECK(r.status(1, "POST", p + "/binding", named("p", R"("target":{"name":"n"})")) == 201);
  }
  SECTION("eviction") { CHECK(r.status(1, "POST", p + "/eviction", named("p")) == 201); }
  SECTION("log and exec") {
    const auto [method, path] =
        GENERATE(std::pair("GET", "/log"), std::pair("POST", "/exec?command=ls&stdout=1"));
    const int expected = r.status(0, method, p + path);
    REQUIRE(expected != 404);
    CHECK(r.status(1, method, p + path) == expected);
  }
}

TEST_CASE("a lagging server authenticates and authorizes as the leader would") {
  Replicas r;
  send_to_leader(r, "POST", kMaps, named("c"));
  SECTION("a new token") {
    const std::string token = token_of_new_account(r);
    CHECK(r.status(1, "POST", kMaps, named("d"), token) == 201);
    CHECK(r.status(2, "GET", kMaps, "", token) == 200);
  }
  SECTION("a revoked token") {
    const std::string token = token_of_new_account(r);
    r.replicate();
    send_to_leader(r, "DELETE", kAccounts + "/s");
    CHECK(r.status(1, "GET", kMaps + "?resourceVersion=0", "", token) == 401);
    CHECK(r.status(2, "PATCH", kMaps + "/c", "{}", token) == 401);  // would return the object
  }
  SECTION("a new role") {
    send_to_leader(r, "POST", kRoleBindings, role_binding(kJane));
    CHECK(r.status(1, "POST", kMaps, named("d"), "jane") == 201);
    const Call review =
        Replicas::call("POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews",
                       R"({"spec":{"resourceAttributes":{"verb":"get","resource":"secrets"}}})");
    CHECK(json(r.send(2, review, "jane"))["status"]["allowed"].as_bool());
  }
  SECTION("a new role, in process") {
    send_to_leader(r, "POST", kRoleBindings, role_binding(kJane));
    registry::DirectClient jane(r.registry(1), registry::component_user("jane"));
    r.run([](client::Client* client) -> Task<void> {
      const client::Ref ref = client::resources::kConfigMaps.at("default", "c");
      const auto found = co_await client->get(ref);
      CHECK(found.has_value());
    }(&jane));
  }
}

TEST_CASE("a lagging server uses the current CRD") {
  Replicas r;
  make_widgets(r);
  const std::string type = R"("apiVersion":"example.com/v1","kind":"Widget",)";
  SECTION("a new one") {
    CHECK(r.status(1, "POST", kWidgets, named("w", type + R"("size":1)")) == 201);
    CHECK(r.status(2, "GET", "/apis/example.com/v1") == 200);
  }
  SECTION("a new schema") {
    r.replicate();
    send_to_leader(r, "PATCH", kCrds + "/widgets.example.com",
                   R"({"spec":{)" +
                       widget_versions(R"("size":{"type":"integer"},"color":{"type":"string"})") +
                       "}}");
    const Call create = Replicas::call("POST", kWidgets, named("w", type + R"("color":"red")"));
    CHECK(json(r.send(1, create))["color"].as_string() == "red");
    CHECK(r.status(2, "POST", kWidgets, named("large", type + R"("size":2)")) == 201);
  }
  SECTION("one that is being deleted") {
    r.replicate();
    send_to_leader(r, "DELETE", kCrds + "/widgets.example.com");
    CHECK(r.status(1, "POST", kWidgets, named("w", type + R"("size":1)")) == 403);
  }
}

TEST_CASE("a lagging server applies limits that it has not seen yet") {
  Replicas r;
  send_to_leader(r, "POST", kAccounts, named("default"));
  send_to_leader(r, "POST", "/api/v1/namespaces", named("other"));
  make_running_pod(r, "running");
  r.replicate();
  SECTION("a deleted namespace") {
    send_to_leader(r, "DELETE", "/api/v1/namespaces/other");
    CHECK(r.status(1, "POST", "/api/v1/namespaces/other/configmaps", named("c")) == 403);
  }
  SECTION("Pod Security") {
    send_to_leader(
        r, "PATCH", kNamespace,
        R"({"metadata":{"labels":{"pod-security.kubernetes.io/enforce":"restricted"}}})");
    CHECK(r.status(1, "POST", kPods, pod("p")) == 403);
  }
  SECTION("a quota") {
    send_to_leader(r, "POST", kQuotas, named("q", R"("spec":{"hard":{"pods":"2"}})"));
    CHECK(r.status(2, "POST", kPods, pod("fits")) == 201);
    r.replicate();
    send_to_leader(r, "PATCH", kQuotas + "/q", R"({"spec":{"hard":{"pods":"3"}}})");
    CHECK(r.status(1, "POST", kPods, pod("raised")) == 201);
    CHECK(r.status(2, "POST", kPods, pod("p")) == 403);
  }
  SECTION("a lowered quota") {
    send_to_leader(r, "POST", kQuotas, named("q", R"("spec":{"hard":{"pods":"9"}})"));
    r.replicate();
    send_to_leader(r, "PATCH", kQuotas + "/q", R"({"spec":{"hard":{"pods":"1"}}})");
    CHECK(r.status(1, "POST", kPods, pod("p")) == 403);
  }
  SECTION("a first quota") {
    send_to_leader(r, "POST", kQuotas, named("q", R"("spec":{"hard":{"pods":"1"}})"));
    CHECK(r.status(1, "POST", kPods, pod("p")) == 403);
  }
  SECTION("a first LimitRange") {
    send_to_leader(r, "POST", kNamespace + "/limitranges",
                   named("l", R"("spec":{"limits":[{"type":"Pod","max":{"cpu":"1"}}]})"));
    CHECK(r.status(1, "POST", kPods, pod("p")) == 403);
  }
  SECTION("an IPAddress") {
    send_to_leader(r, "POST", "/apis/networking.k8s.io/v1/ipaddresses",
                   named("10.96.0.77", R"("spec":{"parentRef":{"resource":"things","name":"t"}})"));
    const std::string spec = R"("spec":{"clusterIP":"10.96.0.77","ports":[{"port":80}]})";
    CHECK(r.status(1, "POST", kNamespace + "/services", named("s", spec)) == 422);
  }
  SECTION("a disruption budget") {
    make_budget(r, 0);
    CHECK(r.status(1, "POST", kPods + "/running/eviction", named("running")) == 429);
  }
}

TEST_CASE("successful writes pass no read barrier, and concurrent reads share them") {
  Replicas r;
  r.shared->barriers = 0;
  CHECK(r.status(1, "POST", kMaps, named("c")) == 201);
  CHECK(r.status(1, "PATCH", kMaps + "/c", "{" + data("new") + "}") == 200);
  CHECK(r.status(1, "GET", kMaps + "?resourceVersion=0") == 200);
  CHECK(r.status(1, "DELETE", kMaps + "/c") == 200);
  CHECK(r.shared->barriers == 0);
  CHECK(r.status(1, "GET", kMaps) == 200);
  CHECK(r.shared->barriers == 1);
  CHECK(send_concurrently(r, std::vector<Call>(60, Replicas::call("GET", kMaps)))[200] == 60);
  CHECK(r.shared->barriers < 30);
}

TEST_CASE("quotas and disruption budgets hold across servers") {
  Replicas r(GENERATE(range(1U, 9U)));
  send_to_leader(r, "POST", kAccounts, named("default"));
  for (const char* name : {"a", "b", "c"}) make_running_pod(r, name);
  send_to_leader(r, "POST", kQuotas, named("q", R"("spec":{"hard":{"pods":"8"}})"));
  make_budget(r, 1);
  r.replicate();
  std::vector<Call> calls;
  for (int i = 0; i < 24; ++i)
    calls.push_back(Replicas::call("POST", kPods, pod("p" + std::to_string(i))));
  CHECK(send_concurrently(r, calls) == std::map<int, int>{{201, 5}, {403, 19}});
  CHECK(keys_below(r, "/core/pods/") == 8);

  calls.clear();
  for (const std::string name : {"a", "b", "c"}) {
    calls.push_back(Replicas::call("POST", kPods + "/" + name + "/eviction", named(name)));
  }
  CHECK(send_concurrently(r, calls) == std::map<int, int>{{201, 1}, {429, 2}});
  const api::Value pods = json(send_to_leader(r, "GET", kPods));
  CHECK(std::ranges::count_if(pods["items"].items(), [](const api::Value& p) {
          return p["metadata"].has("deletionTimestamp");
        }) == 1);
}

// Requests go to random servers one after another, so each response must match a simple model.
TEST_CASE("random requests to lagging servers match a single map") {
  Replicas r(GENERATE(range(1U, 9U)));
  std::map<std::string, std::string> model;
  for (int step = 0; step < 150; ++step) {
    const std::size_t n = r.random.below(Replicas::kCount);
    const std::string name = "c" + std::to_string(r.random.below(2));
    const std::string value = std::to_string(r.random.below(2)), one = kMaps + "/" + name;
    const bool exists = model.contains(name);
    INFO("step " << step);
    switch (r.random.below(6)) {
      case 0:
        REQUIRE(r.status(n, "POST", kMaps, named(name, data(value))) == (exists ? 409 : 201));
        model.emplace(name, value);
        break;
      case 1:
        REQUIRE(r.status(n, "PUT", one, named(name, data(value))) == (exists ? 200 : 404));
        if (exists) model[name] = value;
        break;
      case 2:
        REQUIRE(r.status(n, "PATCH", one, "{" + data(value) + "}") == (exists ? 200 : 404));
        if (exists) model[name] = value;
        break;
      case 3:
        REQUIRE(r.status(n, "DELETE", one) == (exists ? 200 : 404));
        model.erase(name);
        break;
      default:
        REQUIRE(json(r.send(n, Replicas::call("GET", one)))["data"]["v"].as_string() ==
                (exists ? model[name] : ""));
    }
  }
}

TEST_CASE("without a quorum, only a request for the local copy gets it") {
  Replicas r;
  const std::string one = kMaps + "/c";
  send_to_leader(r, "POST", kMaps, named("c"));
  const std::string token = token_of_new_account(r);
  Call allow_stale = Replicas::call("GET", one);
  allow_stale.headers.add("Skiff-Allow-Stale", "true");
  const Recorder current = r.send(1, allow_stale);
  CHECK(current.status == 200);
  CHECK_FALSE(current.headers.has("Skiff-Stale"));

  r.log(1).cut = true;
  send_to_leader(r, "DELETE", kAccounts + "/s");
  for (const std::string& path : {one, kMaps, kMaps + "?watch=1", kPods + "/p/log", kWidgets}) {
    INFO(path);
    CHECK(r.status(1, "GET", path) == 503);
  }
  for (const std::string& path : {one, one + "?resourceVersion=0"}) {
    CHECK(r.status(1, "GET", path, "", token) == 503);
  }
  CHECK(r.send(1, allow_stale, token).status == 503);

  const TimePoint before = r.clock.now();
  CHECK(r.status(1, "GET", kMaps + "?resourceVersion=0") == 200);
  CHECK(r.status(1, "GET", "/api/v1") == 200);
  CHECK(r.status(1, "GET", one, "", "") == 401);
  CHECK(r.send(1, Replicas::call("GET", "/skiff/v1/store")).body.find("\"nobody\"") !=
        std::string::npos);
  const Recorder stale = r.send(1, allow_stale);
  CHECK(stale.status == 200);
  CHECK(stale.headers.get("Skiff-Stale") == "true");
  CHECK(stale.headers.get("Warning").starts_with("299 - \"this response may be stale"));
  CHECK(r.clock.now() == before);
}

TEST_CASE("a read waits for an election") {
  Replicas r;
  r.shared->leader = 0;
  Recorder response;
  TaskGroup group(r.env.executor);
  group.spawn("request", r.serve(1, Replicas::call("GET", kMaps), "admin", &response));
  r.clock.run_for(r.io, 2s);
  r.shared->leader = 1;
  r.run(group.join());
  CHECK(response.status == 200);
}

TEST_CASE("a server without a leader ends its watches and refuses to resume them") {
  Replicas r;
  r.api(1).start(r.tasks);
  const std::string path =
      kMaps + "?watch=1&resourceVersion=" + std::to_string(r.store(1).revision());
  Call allow_stale = Replicas::call("GET", path);
  allow_stale.headers.add("Skiff-Allow-Stale", "true");
  Recorder watch, stale_watch;
  TaskGroup group(r.env.executor);
  group.spawn("watch", r.serve(1, Replicas::call("GET", path), "admin", &watch));
  group.spawn("stale watch", r.serve(1, allow_stale, "admin", &stale_watch));
  r.clock.run_for(r.io, 1s);
  const auto set_leader = [&](int leader, Duration then) {
    r.shared->leader = leader;
    r.log(1).notify_leader_changed();
    r.clock.run_for(r.io, then);
  };
  set_leader(0, 2s);  // an election
  set_leader(1, 10s);
  CHECK(group.size() == 2);

  set_leader(0, 4s);
  CHECK(group.names() == std::vector<std::string>{"stale watch"});
  CHECK(watch.status == 200);
  CHECK(watch.body.empty());
  CHECK_FALSE(watch.aborted);
  const Recorder resumed = r.send(1, Replicas::call("GET", path + "&timeoutSeconds=30"));
  CHECK(resumed.status == 503);
  CHECK(resumed.headers.get("Connection") == "close");
  group.cancel();
  r.run(group.join());
}

TEST_CASE("writes without a quorum fail at once") {
  Replicas r;
  send_to_leader(r, "POST", kMaps, named("c"));
  r.replicate();
  r.log(1).cut = true;
  const store::Revision revision = r.store(0).revision();
  const TimePoint before = r.clock.now();
  for (const Call& call :
       {Replicas::call("POST", kMaps, named("d")), Replicas::call("PUT", kMaps + "/c", named("c")),
        Replicas::call("DELETE", kMaps + "/c"), Replicas::call("DELETE", kMaps)}) {
    const Recorder response = r.send(1, call);
    CHECK(response.status == 503);
    CHECK(response.body.find("nothing was written") != std::string::npos);
  }
  CHECK(r.store(0).revision() == revision);
  CHECK(r.clock.now() == before);
  r.log(1).cut = false;
  CHECK(r.status(1, "DELETE", kMaps + "/c") == 200);
}

// Holds each write in validating admission, after ResourceQuota, until `released` is set.
class SlowAdmission final : public registry::Admission, public registry::AdmissionPlugin {
 public:
  explicit SlowAdmission(Clock& clock) : clock_(clock) {}
  Task<Result<void>> authorize(const registry::User*, std::string_view, const registry::Target*,
                               const registry::ListOptions*) override {
    co_return Result<void>();
  }
  Task<std::shared_ptr<void>> acquire_seat(const registry::User*, std::string_view,
                                           const registry::Target*, std::size_t) override {
    co_return nullptr;
  }
  std::vector<registry::PluginEntry> plugins() override {
    const std::shared_ptr<AdmissionPlugin> unowned(std::shared_ptr<void>(), this);
    return {{registry::Plugin::resource_quota, unowned}};
  }
  bool has_hooks(registry::Operation, const registry::Target&) override { return true; }
  Task<Result<std::vector<api::Value>>> convert(api::ResourcePtr,
                                                std::vector<api::Value> documents) override {
    co_return documents;
  }
  Task<Result<void>> validate_async(const registry::AdmissionRequest*) override {
    ++calls;
    while (!released) co_await clock_.sleep_for(1s);
    co_return result;
  }

  bool released = false;
  int calls = 0;
  Result<void> result;

 private:
  Clock& clock_;
};

TEST_CASE("a webhook that refuses is asked once, also by a server that is behind") {
  Replicas r;
  SlowAdmission admission(r.clock);
  admission.released = true;
  admission.result = Error{Code::forbidden, "refused"};
  r.registry(1).set_admission(&admission);
  CHECK(r.status(1, "POST", kMaps, named("c")) == 403);
  CHECK(admission.calls == 1);
  send_to_leader(r, "POST", kMaps, named("d"));
  CHECK(r.status(1, "POST", kMaps, named("c")) == 403);
  CHECK(admission.calls == 2);
}

Task<void> create_in_process(client::Client* client, client::Ref ref, std::string body,
                             std::optional<Code>* error) {
  const auto created = co_await client->create(ref, api::parse_json(body).value(), {});
  if (!created) *error = created.error().code;
}

TEST_CASE("an admitted write is checked again without its webhooks") {
  Replicas r;
  const std::string ns = "/api/v1/namespaces/n", quotas = ns + "/resourcequotas";
  send_to_leader(r, "POST", "/api/v1/namespaces", named("n"));
  SlowAdmission admission(r.clock);
  r.registry(1).set_admission(&admission);
  registry::DirectClient client(r.registry(1), registry::master_user("test"), {});
  const std::string spec = R"("spec":{"type":"NodePort","ports":[{"port":80,"nodePort":30080}]})";
  std::optional<Code> error, expected;
  TaskGroup group(r.env.executor);
  group.spawn("write", create_in_process(&client, client::resources::kServices.at("n", ""),
                                         named("s", spec), &error));
  r.run(r.clock.sleep_for(1s));
  REQUIRE(admission.calls == 1);

  SECTION("its namespace changes") {
    send_to_leader(r, "PUT", ns, R"({"metadata":{"name":"n","labels":{"a":"b"}}})");
  }
  SECTION("a port with the same counter is taken") {
    const char* other = R"("spec":{"type":"NodePort","ports":[{"port":80,"nodePort":30144}]})";
    send_to_leader(r, "POST", ns + "/services", named("t", other));
  }
  SECTION("a quota with room appears") {
    send_to_leader(r, "POST", quotas, named("q", R"("spec":{"hard":{"services":"1"}})"));
  }
  SECTION("a full quota appears") {
    send_to_leader(r, "POST", quotas, named("q", R"("spec":{"hard":{"services":"0"}})"));
    expected = Code::forbidden;
  }
  SECTION("its namespace is deleted") {
    send_to_leader(r, "DELETE", ns);
    expected = Code::forbidden;
  }
  SECTION("its port is taken") {
    send_to_leader(r, "POST", ns + "/services", named("t", spec));
    expected = Code::invalid;
  }
  admission.released = true;
  r.run(group.join());
  CHECK(error == expected);
  CHECK(admission.calls == 1);
}

struct TestLeadership final : registry::Leadership {
  bool is_held() const override { return held; }
  store::Revision election_term() const override { return 0; }
  bool held = true;
};

TEST_CASE("a write that is cancelled or loses leadership leaves nothing reserved") {
  Replicas r;
  send_to_leader(r, "POST", kQuotas, named("q", R"("spec":{"hard":{"services.nodeports":"1"}})"));
  r.replicate();
  SlowAdmission admission(r.clock);
  r.registry(1).set_admission(&admission);
  const auto leadership = std::make_shared<TestLeadership>();
  registry::DirectClient client(r.registry(1), registry::master_user("test"),
                                {.leadership = leadership});
  std::optional<Code> error;
  TaskGroup group(r.env.executor);
  group.spawn("write", create_in_process(&client, client::resources::kServices.at("default", ""),
                                         named("first", kNodePort), &error));
  r.run(r.clock.sleep_for(1s));
  REQUIRE(admission.calls == 1);

  SECTION("cancelled during admission") {
    group.cancel();
    r.run(group.join());
  }
  SECTION("deposed during admission") {
    leadership->held = false;
    admission.released = true;
    r.run(group.join());
    CHECK(error == Code::unavailable);
  }
  SECTION("cancelled during its commit, which is completed") {
    admission.released = true;
    r.clock.run_for(r.io, 1s);
    REQUIRE(group.size() == 1);
    group.cancel();
    r.run(group.join());
    r.run(r.clock.sleep_for(1s));
    send_to_leader(r, "DELETE", kNamespace + "/services/first");
  }
  admission.released = true;
  CHECK(keys_below(r, "/core/services/default/first") == 0);
  CHECK(r.status(1, "POST", kNamespace + "/services", named("second", kNodePort)) == 201);
}

}  // namespace
}  // namespace skiff::test::replicas_test
