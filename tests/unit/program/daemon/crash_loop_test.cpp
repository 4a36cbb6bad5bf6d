#include "skiff/program/daemon/crash_loop.hpp"

#include <catch2/catch_test_macros.hpp>

namespace crash_loop_test {

using namespace skiff;
using namespace skiff::daemon;
using enum Death::Evidence;

namespace {

// The paused namespaces, or "api".
std::string after(CrashLoopState& state, Death::Evidence evidence, const std::string& ns = "") {
  state.add({evidence, {ns, ""}, true});
  std::string out;
  for (const Suspect& suspect : state.paused) out += suspect.ns;
  return state.restriction == Restriction::api_only ? "api" : out;
}

}  // namespace

TEST_CASE("crash loop: suspects are paused one by one, and at last everything") {
  CrashLoopState state;
  CHECK(after(state, strong, "x").empty());
  CHECK(after(state, strong, "a") == "a");
  CHECK(after(state, strong, "b") == "ab");
  SECTION("if there is no further suspect") { CHECK(after(state, strong) == "api"); }
  SECTION("if it is kube-system") { CHECK(after(state, strong, "kube-system") == "api"); }
  SECTION("if there are many") {
    for (const char* ns : {"c", "d", "e"}) CHECK(after(state, strong, ns).ends_with(ns));
    CHECK(after(state, strong, "f") == "api");
  }
}

TEST_CASE("crash loop: a namespace that was merely the busiest is named, but not paused") {
  CrashLoopState state;
  for (int i = 0; i < 2; ++i) state.add({strong, {"a", ""}, false});
  CHECK_FALSE(state.is_reduced());
  state.add({strong, {"a", ""}, false});
  CHECK(state.restriction == Restriction::api_only);
  CHECK(state.paused.size() == 1);
}

TEST_CASE("crash loop: the quarantine of objects is tried first") {
  CrashLoopState state;
  for (int i = 0; i < 6; ++i) CHECK(after(state, weak, "a").empty());
  CHECK(after(state, weak, "a") == "a");
}

TEST_CASE("crash loop: power cuts pause nothing, and lift a pause") {
  CrashLoopState state;
  for (int i = 0; i < 100; ++i) REQUIRE(after(state, none, "a").empty());
  CHECK(after(state, strong, "a").empty());
  CHECK(after(state, strong, "a") == "a");
  CHECK(after(state, none).empty());
  CHECK(after(state, strong, "b") == "b");
}

TEST_CASE("crash loop: pauses grow up to an hour") {
  CHECK(CrashLoopState{}.pause() == 2min);
  CHECK(CrashLoopState{.retries = 1}.pause() == 4min);
  CHECK(CrashLoopState{.retries = 1000}.pause() == 1h);
}

TEST_CASE("crash loop: a pause leaves caches, deletions and the API's Service alone") {
  const CrashLoopState state{.paused = {{"default", ""}, {"", "list pods"}}};
  CHECK(state.skips({"rules", "v1/services", "default", "web"}));
  CHECK_FALSE(state.skips({"rules", "v1/services", "default", "kubernetes"}));
  CHECK_FALSE(state.skips({"rules", "v1/services", "other", "web"}));
  CHECK_FALSE(state.skips({"reconcile", "v1/namespaces", "", "default"}));
  for (const char* operation : {"watch event", "indexing", "termination", "container exit", "load"})
    CHECK_FALSE(state.skips({operation, "v1/pods", "default", "b"}));
}

TEST_CASE("crash loop: only the requests of a suspect are refused") {
  const CrashLoopState state{.paused = {{"team", ""}, {"", "user ?ve"}, {"", "list pods"}}};
  CHECK(state.skips({kRequestOperation, kUserRequest, "team", "system:serviceaccount:team:a"}));
  CHECK_FALSE(state.skips({kRequestOperation, kUserRequest, "b", "system:serviceaccount:b:a"}));
  CHECK(state.skips({kRequestOperation, kUserRequest, "", "\"ve"}));
  CHECK_FALSE(state.skips({kRequestOperation, kUserRequest, "", "bob"}));
  CHECK(state.skips({kRequestOperation, "list", "", "pods"}));
  CHECK_FALSE(state.skips({kRequestOperation, "delete", "", "pods"}));
}

TEST_CASE("crash loop: an API server that dies by itself refuses users, and then loads less") {
  const Activity::View user{kRequestOperation, kUserRequest, "", "bob"},
      admin{kRequestOperation, "delete", "", "pods"}, load{kLoadOperation, "g/v1/r", "", "a"};
  CrashLoopState state;
  for (int i = 0; i < 3; ++i) state.add({strong});
  CHECK(state.restriction == Restriction::api_only);
  CHECK_FALSE(state.skips(user));
  state.add({strong});
  CHECK(state.skips(user));
  state.add({strong, {"", "list pods"}, true});
  CHECK_FALSE(state.skips(load));
  state.add({strong});
  CHECK(state.skips(load));
  CHECK_FALSE(state.skips(admin));
}

TEST_CASE("crash loop: the probation outlasts the processes that have died") {
  const auto probation_after = [](Duration uptime) {
    CrashLoopState state;
    state.add({.uptime = uptime});
    return state.probation();
  };
  CHECK(probation_after(1s) == 10min);
  CHECK(probation_after(3h) == 6h);
  CHECK(probation_after(25h) == 10min);
}

TEST_CASE("crash loop: rare deaths without a cause do not lengthen the pause") {
  CrashLoopState state{.retries = 5};
  state.add({strong, {"a", ""}, true, 1h});
  state.add({strong, {}, false, 1min});
  CHECK(state.pause() == 1h);
  state.add({strong, {}, false, 1h});
  CHECK(state.pause() == 2min);
}

}  // namespace crash_loop_test
