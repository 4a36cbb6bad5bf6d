#include "node/node_plan.hpp"

#include <catch2/catch_test_macros.hpp>

namespace node_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

const WallTime kNow{std::chrono::hours(24 * 365 * 50)};

Value json(const char* text) { return *api::parse_json(text); }

std::string keys(ListView<corev1::Taint> taints) {
  std::string out;
  for (const corev1::Taint t : taints) {
    out += t.key().substr(t.key().find('/') + 1) + ":" + t.effect().str() + " ";
  }
  return out;
}

}  // namespace

TEST_CASE("taints follow conditions") {
  struct Row {
    const char* node;
    bool evict;
    const char* want;
  };
  const Row rows[] = {
      {R"({"status":{"conditions":[{"type":"Ready","status":"True"}]}})", false, ""},
      {R"({"status":{"conditions":[{"type":"Ready","status":"False"}]}})", false,
       "not-ready:NoSchedule "},
      {R"({"status":{"conditions":[{"type":"Ready","status":"False"}]}})", true,
       "not-ready:NoSchedule not-ready:NoExecute "},
      {R"({"status":{"conditions":[{"type":"Ready","status":"Unknown"}]},
           "spec":{"taints":[{"key":"node.kubernetes.io/not-ready","effect":"NoExecute"}]}})",
       false, "unreachable:NoSchedule unreachable:NoExecute "},
      {R"({"status":{"conditions":[{"type":"Ready","status":"True"},
                                   {"type":"DiskPressure","status":"True"}]},
           "spec":{"unschedulable":true,"taints":[
              {"key":"mine/own","effect":"NoSchedule"},
              {"key":"node.kubernetes.io/unreachable","effect":"NoExecute"}]}})",
       false, "own:NoSchedule disk-pressure:NoSchedule unschedulable:NoSchedule "},
  };
  for (const Row& row : rows) {
    INFO(row.node);
    const Document<corev1::Node> node(json(row.node));
    CHECK(keys(tainted_spec(*node, row.evict, kNow)->taints()) == row.want);
  }
}

TEST_CASE("an unresponsive node's conditions become Unknown once") {
  Value node = json(
      R"({"metadata":{"creationTimestamp":"2025-01-01T00:00:00Z"},"status":{"conditions":[
          {"type":"Ready","status":"True","lastHeartbeatTime":"2025-02-02T00:00:00Z"},
          {"type":"NetworkUnavailable","status":"False"}]}})");
  const Value status = unknown_status(corev1::Node(node), kNow).release();
  CHECK(api::find_condition(status, "Ready")["reason"].as_string() == "NodeStatusUnknown");
  CHECK(api::find_condition(status, "Ready")["lastHeartbeatTime"].as_string() ==
        "2025-02-02T00:00:00Z");
  CHECK(api::find_condition(status, "DiskPressure")["reason"].as_string() ==
        "NodeStatusNeverUpdated");
  CHECK(api::find_condition(status, "NetworkUnavailable")["status"].as_string() == "False");
  node.set("status", status);
  CHECK(unknown_status(corev1::Node(node), kNow + 1h).json() == status);
}

TEST_CASE("zone health") {
  CHECK(zone_state(3, 0) == ZoneState::normal);
  CHECK(zone_state(1, 1) == ZoneState::normal);
  CHECK(zone_state(2, 3) == ZoneState::partial);
  CHECK(zone_state(3, 3) == ZoneState::normal);
  CHECK(zone_state(0, 1) == ZoneState::full);
}

TEST_CASE("tolerations determine when a pod is evicted") {
  const Value taints = json(
      R"([{"key":"a","effect":"NoExecute"},{"key":"b","value":"x","effect":"NoExecute"},
          {"key":"c","effect":"NoSchedule"}])");
  struct Row {
    const char* tolerations;
    std::int64_t seconds;  // -1: never
  };
  const Row rows[] = {
      {"[]", 0},
      {R"([{"operator":"Exists"}])", -1},
      {R"([{"operator":"Exists","tolerationSeconds":30}])", 30},
      {R"([{"key":"a","operator":"Exists"}])", 0},
      {R"([{"key":"a","operator":"Exists","tolerationSeconds":60},
           {"key":"b","value":"x","effect":"NoExecute","tolerationSeconds":20}])",
       20},
      {R"([{"key":"a","operator":"Exists","tolerationSeconds":-5},
           {"key":"b","operator":"Exists"}])",
       0},
      {R"([{"key":"a","operator":"Exists"},{"key":"b","value":"y"}])", 0},
      {R"([{"operator":"Exists","effect":"NoSchedule"}])", 0},
  };
  for (const Row& row : rows) {
    INFO(row.tolerations);
    Value pod;
    pod.member("spec").set("tolerations", json(row.tolerations));
    const auto eviction = eviction_delay(corev1::Pod(pod), ListView<corev1::Taint>(taints));
    CHECK(eviction.value_or(-1s) == std::chrono::seconds(row.seconds));
  }
  const ListDocument<corev1::Taint> no_schedule(json(R"([{"key":"c","effect":"NoSchedule"}])"));
  CHECK_FALSE(eviction_delay(api::absent<corev1::Pod>(), *no_schedule));
}

}  // namespace node_plan_test
