#include "offline_policy.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/api/editors/core.hpp"

namespace skiff::agent::offline_policy_test {

using api::corev1::Pod;
using api::corev1::RestartPolicy;

template <class Change>
api::ObjectPtr pod(const char* version, Change change) {
  api::Document<Pod> out;
  out.edit().set_api_version("v1").set_kind("Pod");
  out.edit().metadata().set_name("web").set_uid("1").set_resource_version(version);
  out.edit().spec().set_restart_policy(RestartPolicy::kAlways);
  change(out.edit());
  return api::Object::make(std::move(out).release());
}

TEST_CASE("the offline cache writes a change as soon as a reboot would need it") {
  const api::ObjectPtr first = pod("1", [](auto) {});
  const auto change = [&](auto edit) {
    return urgency_of(CachedPods::long_running, true, first, pod("2", edit));
  };
  CHECK(urgency_of(CachedPods::long_running, true, nullptr, first) == Urgency::prompt);
  CHECK(urgency_of(CachedPods::long_running, true, first, first) == Urgency::none);
  CHECK(urgency_of(CachedPods::long_running, true, first, nullptr) == Urgency::durable);
  CHECK(urgency_of(CachedPods::long_running, false, first, nullptr) == Urgency::throttled);
  CHECK(change([](auto p) { p.status().container_statuses().add(); }) == Urgency::lazy);
  CHECK(change([](auto p) { p.status().resource_claim_statuses().add(); }) == Urgency::throttled);
  CHECK(change([](auto p) { p.metadata().labels().set("a", "b"); }) == Urgency::throttled);
  CHECK(change([](auto p) { p.metadata().set_uid("2"); }) == Urgency::durable);
  CHECK(change([](auto p) { p.status().set_phase("Failed"); }) == Urgency::durable);
}

TEST_CASE("the offline cache soon has the volumes that are attached to its node") {
  const auto node = [](const char* version, auto change) {
    api::Document<api::corev1::Node> out;
    out.edit().set_api_version("v1").set_kind("Node").metadata().set_resource_version(version);
    change(out.edit().status());
    return api::Object::make(std::move(out).release());
  };
  const auto change = [&](auto edit) {
    return urgency_of(CachedPods::autonomous, false, node("1", [](auto) {}), node("2", edit));
  };
  CHECK(change([](auto s) { s.conditions().add().set_type("Ready"); }) == Urgency::lazy);
  CHECK(change([](auto s) { s.volumes_attached().add().set_name("a"); }) == Urgency::throttled);
  CHECK(change([](auto s) { s.set_volumes_in_use(std::vector<std::string>{"a"}); }) ==
        Urgency::throttled);
}

TEST_CASE("only an agent's offline cache stores the pods of Jobs") {
  const auto job = pod("1", [](auto p) { p.spec().set_restart_policy(RestartPolicy::kNever); });
  CHECK(urgency_of(CachedPods::long_running, true, nullptr, job) == Urgency::none);
  CHECK(urgency_of(CachedPods::long_running, true, job, nullptr) == Urgency::none);
  CHECK(urgency_of(CachedPods::autonomous, true, job, nullptr) == Urgency::durable);
  CHECK(is_stored(CachedPods::for_network, *job));
}

}  // namespace skiff::agent::offline_policy_test
