#include <catch2/catch_test_macros.hpp>

#include "eviction/state_space_planner.hpp"
#include "skiff/node/runtime/state_space.hpp"
#include "unit/node/kubelet/builders.hpp"

namespace state_space_test {

using namespace skiff;
using namespace skiff::kubelet;

constexpr std::uint64_t kMiB = 1U << 20U;

// The first letter of the name is the namespace. The amounts are in MiB.
StateHolder holder(const std::string& name, std::uint64_t held, std::uint64_t refused = 0,
                   const std::string& spec = "{}") {
  api::Value pod = builders::pod(spec);
  pod.member("metadata").set("name", name);
  pod.member("metadata").set("namespace", name.substr(0, 1));
  return {PodPtr(api::Object::make(std::move(pod))), held * kMiB, refused * kMiB};
}

// The names of the evicted pods, and of the one that they make room for.
std::string evictions(const std::vector<StateHolder>& holders, std::int64_t available_mib = 0,
                      StateSpacePlanner* planner = nullptr, Duration time = {}) {
  StateSpacePlanner fresh;
  const auto plan =
      (planner ? *planner : fresh).plan(holders, available_mib * (1 << 20), TimePoint() + time);
  if (!plan) return "";
  std::string out;
  for (const std::size_t i : plan->evicted) out += holders[i].pod->name() + " ";
  return out + "for " + holders[plan->waiting].pod->name();
}

TEST_CASE("state space: the largest pod of the largest namespace is evicted for a smaller one") {
  CHECK(evictions({holder("a1", 3), holder("a2", 4), holder("b", 6), holder("c", 0, 1)}) ==
        "a2 for c");
  CHECK(evictions({holder("a1", 2), holder("a2", 2), holder("a3", 2), holder("b", 0, 3)}) ==
        "a1 a2 for b");
  CHECK(evictions({holder("a", 20), holder("b", 0, 3), holder("c", 0, 2)}) == "a for c");
}

TEST_CASE("state space: nothing is evicted for a namespace that would be as large") {
  CHECK(evictions({holder("a1", 8), holder("a2", 0, 1)}) == "");
  CHECK(evictions({holder("a", 4), holder("b1", 3), holder("b2", 0, 1)}) == "");
  CHECK(evictions({holder("a", 5), holder("b", 3, 7)}) == "");
}

TEST_CASE("state space: critical and small pods stay, and so do those whose eviction is useless") {
  const StateHolder critical = holder("a1", 8, 0, "{priority: 2000000000}");
  const StateHolder waiting = holder("b", 0, 1);
  CHECK(evictions({critical, waiting}) == "");
  CHECK(evictions({critical, holder("a2", 3), waiting}) == "a2 for b");

  std::vector<StateHolder> small(20, holder("a", 0));
  for (StateHolder& one : small) one.held = runtime::kSmallStateBytes;
  small.push_back(waiting);
  CHECK(evictions(small) == "");

  CHECK(evictions({holder("a", 8), waiting}, 1) == "");
  CHECK(evictions({holder("a", 8), waiting}, -100) == "");  // the host has filled it
  StateHolder ending = holder("c", 1);
  ending.active = false;
  CHECK(evictions({holder("a", 8), ending, waiting}) == "");
}

TEST_CASE("state space: two workloads do not keep evicting each other") {
  // Each needs 3 MiB for its volumes and then 3 MiB for its containers, and the node has 8 MiB.
  StateSpacePlanner planner;
  CHECK(evictions({holder("a", 6), holder("b", 0, 3)}, 2, &planner) == "a for b");
  for (const Duration time : {1min, 60min})
    CHECK(evictions({holder("a", 0, 3), holder("b", 6)}, 2, &planner, time) == "");
}

TEST_CASE("state space: what is promised to a pod is refused to the others") {
  runtime::StateAccount account;
  const auto check = [&](const std::string& uid, std::uint64_t bytes, std::uint64_t replaced = 0) {
    runtime::StateUsage usage = account.usage(uid);
    usage.replaced = replaced;
    return runtime::refused_state_bytes(runtime::check_state_space("/", bytes, usage).error());
  };
  const auto charge = account.charge("a", "large", kMiB);
  CHECK(check("large", kMiB) == 0);
  account.set_refused("waiting", "volume", INT64_MAX / 2);
  CHECK(check("large", kMiB) == 0);
  account.promise("waiting");
  CHECK(check("large", kMiB) == kMiB);
  CHECK(check("large", kMiB, kMiB) == 0);
  CHECK(check("small", runtime::kSmallStateBytes) == 0);
  CHECK(check("waiting", kMiB) == 0);
  account.set_refused("waiting", "volume", 0);
  CHECK(check("large", kMiB) == 0);
}

}  // namespace state_space_test
