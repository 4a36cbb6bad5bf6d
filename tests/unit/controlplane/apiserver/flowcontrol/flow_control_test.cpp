#include "flowcontrol/flow_control.hpp"

#include <catch2/catch_test_macros.hpp>
#include <set>

#include "unit/controlplane/apiserver/cluster.hpp"

namespace flow_control_test {

using namespace skiff;
using namespace skiff::apiserver;

namespace {

api::Value yaml(std::string_view text) { return api::parse_yaml(text).value(); }

RequestInfo resource(std::string verb, std::string group, std::string plural, std::string ns) {
  RequestInfo info;
  info.is_resource = true;
  info.verb = std::move(verb);
  info.group = std::move(group);
  info.resource = std::move(plural);
  info.ns = std::move(ns);
  return info;
}

RequestInfo path(std::string verb, std::string text) {
  RequestInfo info;
  info.verb = std::move(verb);
  info.path = std::move(text);
  return info;
}

PriorityLevel level(int shares, int lendable, int borrowing) {
  PriorityLevel out;
  out.shares = shares;
  out.lendable_percent = lendable;
  out.borrowing_percent = borrowing;
  return out;
}

// A level with one queue for one request, and a FlowSchema that sends all requests of `group`
// there.
void add_level(test::Cluster& cluster, const std::string& name, const std::string& group) {
  const std::string base = "/apis/flowcontrol.apiserver.k8s.io/v1/";
  const std::string metadata = R"({"metadata":{"name":")" + name + R"("},)";
  const auto created = cluster.send("POST", base + "prioritylevelconfigurations", metadata + R"(
    "spec":{"type":"Limited","limited":{"nominalConcurrencyShares":1,"borrowingLimitPercent":0,
    "limitResponse":{"type":"Queue","queuing":{"queues":1,"handSize":1,"queueLengthLimit":1}}}}})");
  REQUIRE(created.status == 201);
  const auto schema = cluster.send("POST", base + "flowschemas",
                                   metadata + R"(
    "spec":{"matchingPrecedence":2,"priorityLevelConfiguration":{"name":")" +
                                       name + R"("},
    "rules":[{"subjects":[{"kind":"Group","group":{"name":")" +
                                       group + R"("}}],
    "resourceRules":[{"verbs":["*"],"apiGroups":["*"],"resources":["*"],"namespaces":["*"]}],
    "nonResourceRules":[{"verbs":["*"],"nonResourceURLs":["*"]}]}]}})");
  REQUIRE(schema.status == 201);
}

}  // namespace

TEST_CASE("requests that a FlowSchema matches") {
  const FlowSchema schema = FlowSchema::parse(yaml(R"(
metadata: {name: s}
spec:
  distinguisherMethod: {type: ByNamespace}
  rules:
  - subjects:
    - {kind: ServiceAccount, serviceAccount: {namespace: kube-system, name: "*"}}
    - {kind: Group, group: {name: nodes}}
    resourceRules:
    - {verbs: [get, list], apiGroups: [""], resources: [pods, pods/log], namespaces: [a]}
    - {verbs: ["*"], apiGroups: ["*"], resources: [nodes], clusterScope: true}
    nonResourceRules:
    - {verbs: [get], nonResourceURLs: [/healthz, /metrics/*]}
)"));
  const registry::User account{.name = "system:serviceaccount:kube-system:x"};
  const registry::User node{.name = "n", .groups = {"nodes"}};
  const registry::User other{.name = "system:serviceaccount:kube-systemx:x", .groups = {"users"}};
  RequestInfo log = resource("get", "", "pods", "a");
  log.subresource = "log";
  RequestInfo exec = log;
  exec.subresource = "exec";
  struct Row {
    const registry::User* user;
    RequestInfo info;
    bool matches;
  };
  const Row rows[] = {
      {&account, resource("get", "", "pods", "a"), true},
      {&node, resource("get", "", "pods", "a"), true},
      {&other, resource("get", "", "pods", "a"), false},
      {&account, resource("delete", "", "pods", "a"), false},
      {&account, resource("get", "apps", "pods", "a"), false},
      {&account, resource("get", "", "pods", "b"), false},
      {&account, resource("list", "", "pods", ""), false},
      {&account, log, true},
      {&account, exec, false},
      {&account, resource("watch", "x", "nodes", ""), true},
      {&account, path("get", "/healthz"), true},
      {&account, path("get", "/healthz/etcd"), true},
      {&account, path("get", "/healthzz"), false},
      {&account, path("get", "/metrics/slis"), true},
      {&account, path("post", "/healthz"), false},
  };
  for (const Row& row : rows) {
    INFO(row.user->name << " " << row.info.verb << " " << row.info.resource << row.info.path);
    CHECK(schema.matches(*row.user, row.info) == row.matches);
  }
  const RequestInfo a = resource("get", "", "pods", "a");
  const RequestInfo b = resource("get", "", "pods", "b");
  CHECK(schema.flow_of(account, a) == schema.flow_of(node, a));
  CHECK(schema.flow_of(account, a) != schema.flow_of(account, b));
}

TEST_CASE("shuffle sharding deals distinct queues and uses all of them") {
  const FairQueues queues({.queues = 16, .hand_size = 4, .length = 50});
  SeededRandom random(1);
  std::set<std::size_t> dealt;
  for (int i = 0; i < 500; ++i) {
    const auto hand = queues.hand(random.next());
    CHECK(std::set<std::size_t>(hand.begin(), hand.end()).size() == 4);
    dealt.insert(hand.begin(), hand.end());
  }
  CHECK(dealt.size() == 16);
}

TEST_CASE("a flow with a thousand requests does not keep others waiting") {
  FairQueues queues({.queues = 64, .hand_size = 6, .length = 50});
  std::vector<QueuedRequest> many(1000);
  std::size_t queued = 0;
  for (QueuedRequest& w : many) {
    w.flow = 12345;
    if (queues.push(&w)) ++queued;
  }
  CHECK(queued == 6 * 50);
  QueuedRequest one{.flow = 987654321};
  REQUIRE(queues.push(&one));
  int position = 1;
  for (; queues.next() != &one; ++position) queues.pop();
  CHECK(position <= 7);  // each queue of the greedy flow had one at most
  queues.remove(&one);
  while (!queues.empty()) queues.pop();
  CHECK(queues.next() == nullptr);
}

TEST_CASE("seats are lent, except a level's guaranteed ones") {
  PriorityLevel a = level(50, 50, -1);
  PriorityLevel b = level(50, 0, 10);
  Seats seats;
  seats.divide(100, {&a, &b});
  CHECK(a.nominal == 50);
  CHECK(a.guaranteed == 25);
  CHECK(b.max_seats == 55);
  seats.take(b, 50);
  CHECK(seats.available(b, 5));
  CHECK_FALSE(seats.available(b, 6));  // borrowingLimitPercent
  seats.take(b, 5);
  seats.take(a, 25);
  CHECK(seats.available(a, 20));
  CHECK_FALSE(seats.available(a, 21));
  seats.release(b, 55);
  CHECK(seats.available(a, 25));
  CHECK_FALSE(seats.available(a, 26));  // b lends nothing
}

TEST_CASE("every priority level always gets its guaranteed seats") {
  for (std::uint64_t seed = 1; seed <= 50; ++seed) {
    SeededRandom random(seed);
    std::vector<PriorityLevel> levels;
    for (int i = 0; i < 5; ++i) {
      levels.push_back(level(static_cast<int>(random.below(50)),
                             static_cast<int>(random.below(101)),
                             static_cast<int>(random.below(200)) - 1));
    }
    std::vector<PriorityLevel*> all;
    for (PriorityLevel& l : levels) all.push_back(&l);
    Seats seats;
    seats.divide(100, all);
    for (int step = 0; step < 2000; ++step) {
      PriorityLevel& l = levels[random.below(levels.size())];
      if (l.in_use > 0 && random.below(2) == 0) {
        seats.release(l, 1);
        continue;
      }
      const bool free = seats.available(l, 1);
      if (l.in_use < l.guaranteed) REQUIRE(free);
      if (free) seats.take(l, 1);
      int used = 0;
      int nominal = 0;
      for (const PriorityLevel& each : levels) used += each.in_use;
      for (const PriorityLevel& each : levels) nominal += each.nominal;
      REQUIRE(used <= nominal + static_cast<int>(levels.size()));  // each may always have one
    }
  }
}

TEST_CASE("a queued request waits for a seat until it times out") {
  test::Cluster cluster;
  add_level(cluster, "all", "*");
  FlowControl::Options options;
  options.seats = 1;
  FlowControl flow(cluster.env(), cluster.registry(), options);
  const FlowControl::SchemaPtr all = flow.classify({.name = "jane"}, path("get", "/x"));
  REQUIRE(all->rules.name == "all");
  FlowControl::Seat first = flow.try_enter(all, 1);
  REQUIRE(first);
  CHECK_FALSE(flow.try_enter(all, 1));
  int entered = 0;
  int refused = 0;
  const auto enter = [&]() -> Task<void> {
    const auto seat = co_await flow.enter(all, 1, 1);
    ++(seat ? entered : refused);
  };
  TaskGroup group(cluster.env().executor);
  group.spawn("second", enter());
  group.spawn("third", enter());
  cluster.advance(1s);
  CHECK(refused == 1);  // the queue was full
  first = FlowControl::Seat();
  cluster.advance(1s);
  CHECK(entered == 1);
  first = flow.try_enter(all, 1);
  REQUIRE(first);
  group.spawn("fourth", enter());
  cluster.advance(20s);
  CHECK(refused == 2);
  cluster.run(group.join());
}

TEST_CASE("a component's call waits for a seat, and is never refused") {
  apiserver::Options options;
  options.max_in_flight = 1;
  test::Cluster cluster(std::move(options));
  add_level(cluster, "controllers", "controllers");
  const registry::User user{.name = "controller", .groups = {"controllers", "system:masters"}};
  registry::DirectClient direct(cluster.registry(), user);
  const registry::Target pods{cluster.registry().catalog().find("", "v1", "pods"), "default"};
  auto seat = cluster.run(cluster.registry().admission()->acquire_seat(&user, "list", &pods, 1));
  REQUIRE(seat);
  int listed = 0;
  const auto list = [&]() -> Task<void> {
    if (co_await direct.list(client::resources::kPods.in("default"), {})) ++listed;
  };
  TaskGroup group(cluster.env().executor);
  for (int i = 0; i < 3; ++i) group.spawn("list", list());
  cluster.advance(5min);
  CHECK(listed == 0);
  seat.reset();
  cluster.run(group.join());
  CHECK(listed == 3);
}

TEST_CASE("slow iterations hold back controllers, but not nodes") {
  test::Cluster cluster;
  add_level(cluster, "system", "system:nodes");
  add_level(cluster, "workload-high", "system:serviceaccounts");
  VirtualClock clock;
  Env env = cluster.env();
  env.clock = &clock;
  FlowControl flow(env, cluster.registry(), {});
  const RequestInfo info = resource("get", "", "pods", "default");
  const registry::User controller = registry::controller_user("replicaset-controller");
  const FlowControl::SchemaPtr nodes = flow.classify(registry::node_user("a"), info);
  int reconciled = 0, served = 0, refused = 0;
  const auto reconcile = [&]() -> Task<void> {
    for (;; ++reconciled) {
      const auto seat = co_await flow.enter_in_process(&controller, info, 1);
      co_await yield();
    }
  };
  const auto report = [&]() -> Task<void> {
    bool entered = static_cast<bool>(flow.try_enter(nodes, 1));
    if (!entered) entered = (co_await flow.enter(nodes, 1, 1)).has_value();
    ++(entered ? served : refused);
  };
  TaskGroup group(env.executor);
  const auto overload = [&]() -> Task<void> {
    asio::io_context idle;
    for (int iteration = 0; iteration < 100; ++iteration) {
      const int burst = iteration % 4 == 0 && iteration < 80 ? 50 : 0;
      for (int i = 0; i < burst; ++i) group.spawn("node", report());
      clock.run_for(idle, 500ms);
      co_await yield();
    }
    co_await group.cancel_and_join();
  };
  group.spawn("pace", flow.pace());
  for (int i = 0; i < 20; ++i) group.spawn("controller", reconcile());
  cluster.run(overload());
  CHECK(served == 1000);
  CHECK(refused == 0);
  CHECK(reconciled > 40);
  CHECK(reconciled < 300);  // of 2,000 without flow control
}

}  // namespace flow_control_test
