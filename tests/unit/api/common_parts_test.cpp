// Pods share the parts that they have in common.
#include <catch2/catch_test_macros.hpp>
#include <random>
#include <thread>

#include "skiff/api/object.hpp"
#include "skiff/api/sharing.hpp"
#include "skiff/api/stored_json.hpp"

namespace common_parts_test {

using namespace skiff;
using namespace skiff::api;

namespace {

constexpr std::string_view kPod =
    R"(,"labels":{"app":"web"},"managedFields":[{"manager":"m","fieldsV1":{"f:spec":{}}}]},)"
    R"("spec":{"containers":[{"name":"@","args":["]\"}","\u00e9\ud800"],"ports":[{"port":1}]}],)"
    R"("tolerations":[ {"key":"a","key":"b"} ],"securityContext":{},"affinity":{"a":{"b":[1.5]}}},)"
    R"("status":{"conditions":[{"type":"Ready","lastProbeTime":null,"other":null}]}})";

// `rest` follows the UID, which replaces its "@". A pod without a UID shares nothing.
ObjectPtr pod(std::string_view uid, std::string rest = std::string(kPod),
              std::string_view api_version = "v1") {
  if (const std::size_t at = rest.find('@'); at != std::string::npos) rest.replace(at, 1, uid);
  const auto json = std::make_shared<std::string>(fmt::format(
      R"({{"kind":"Pod","apiVersion":"{}","metadata":{{"uid":"{}"{})", api_version, uid, rest));
  ObjectPtr object = Object::wrap(json, *json);
  (void)object->root();
  return object;
}

std::string without_uid(const ObjectPtr& object) {
  Value copy = object->root();
  if (Value* metadata = copy.find("metadata")) metadata->erase("uid");
  return to_json(copy) + to_json(object->managed_entries());
}

const Value* ports_of(const ObjectPtr& object) {
  return (*object)["spec"]["containers"].items().front()["ports"].items().data();
}

}  // namespace

TEST_CASE("pods share equal parts from the second pod on") {
  const ObjectPtr first = pod("a"), second = pod("b"), third = pod("c");
  CHECK(is_same_object(second->labels(), third->labels()));
  CHECK(is_same_object((*second)["spec"]["affinity"], (*third)["spec"]["affinity"]));
  CHECK(ports_of(second) == ports_of(third));
  CHECK((*second)["spec"]["containers"] != (*third)["spec"]["containers"]);
  CHECK((*third)["status"] == (*first)["status"]);
}

TEST_CASE("the versions of a single pod share nothing") {
  const std::string rest = R"(,"labels":{"only":"this pod"}}})";
  const ObjectPtr first = pod("a", rest), second = pod("a", rest), third = pod("a", rest);
  CHECK_FALSE(is_same_object(second->labels(), third->labels()));
}

TEST_CASE("a common part outlives the pod that it was found in, and an edit stays in one pod") {
  ObjectPtr first = pod("a"), second = pod("b");
  ObjectPtr third = pod("c");
  first = second = nullptr;
  Value next = next_version(third->root());
  const Value labels = share(third->labels());
  third = nullptr;
  next.member("metadata").member("labels").set("app", "edited");
  CHECK(labels["app"] == "web");
  CHECK(pod("d")->labels()["app"] == "web");
}

TEST_CASE("a custom kind that is named Pod keeps the null fields that a pod omits") {
  const ObjectPtr pods[] = {pod("a"), pod("b"), pod("c", std::string(kPod), "example.com/v1")};
  CHECK_FALSE((*pods[1])["status"]["conditions"].items().front().has("lastProbeTime"));
  CHECK((*pods[2])["status"]["conditions"].items().front().has("lastProbeTime"));
}

TEST_CASE("a damaged pod reads the same, whether or not others have its parts") {
  std::mt19937 random(1);
  constexpr std::string_view kCharacters = "{}[]\",:\\ 1a\xff";
  const ObjectPtr intact[] = {pod("a"), pod("b")};
  int well_formed = 0;
  for (int round = 0; round < 1000; ++round) {
    std::string rest(kPod);
    rest[rest.find('@')] = 'x';
    rest[random() % rest.size()] = kCharacters[random() % kCharacters.size()];
    if (random() % 8 == 0) rest.erase(random() % rest.size(), random() % 20);
    INFO(rest);
    const ObjectPtr alone = pod("", rest),
                    pods[] = {pod("c", rest), pod("d", rest), pod("e", rest)};
    for (const ObjectPtr& each : pods) REQUIRE(without_uid(each) == without_uid(alone));
    well_formed += alone->root().empty() ? 0 : 1;
  }
  CHECK(well_formed > 100);
}

TEST_CASE("common parts do not raise the limit of depth") {
  for (const std::size_t depth : {kStoredLimits.max_depth, kStoredLimits.max_depth + 1}) {
    const std::string part = std::string(depth - 2, '[') + std::string(depth - 2, ']');
    for (const char* uid : {"a", "b", "c"}) {
      const ObjectPtr deep = pod(uid, R"(},"spec":{"deep":)" + part + "}}");
      CHECK(deep->root().empty() == (depth > kStoredLimits.max_depth));
    }
  }
}

TEST_CASE("threads find and release the same common parts") {
  std::atomic<int> wrong = 0;
  {
    std::vector<std::jthread> threads;
    threads.reserve(4);
    for (const char* uid : {"a", "b", "c", "d"}) {
      threads.emplace_back([&wrong, uid] {
        for (int i = 0; i < 2000; ++i) wrong += pod(uid)->labels()["app"] == "web" ? 0 : 1;
      });
    }
  }
  CHECK(wrong == 0);
}

}  // namespace common_parts_test
