#include "skiff/api/emulation.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/api/codec.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/base/scope_exit.hpp"

namespace skiff::api {
namespace {

auto emulating(const Emulation& emulation) {
  REQUIRE(emulate(emulation).has_value());
  return ScopeExit([] { (void)emulate({}); });
}

std::string gate_problem(int minor, std::string_view name, bool enabled) {
  const Result<void> valid = check_gate({minor}, name, enabled);
  return valid ? "" : valid.error().message;
}

}  // namespace

TEST_CASE("emulation: flags are parsed") {
  for (const char* text : {"1.35", "v1.35", "kube=1.35"}) CHECK(parse_release(text)->minor == 35);
  for (const char* text : {"", "1.33", "1.38", "1.35.2", "35", "2.35"}) CHECK(!parse_release(text));
  CHECK(release_of("v1.40.2-eks+x")->minor == 40);
  CHECK(!release_of(""));
  CHECK(*parse_gate_settings("A=true, kube:B = False,") == GateSettings{{"A", true}, {"B", false}});
  CHECK(!parse_gate_settings("A"));
}

TEST_CASE("emulation: a gate is accepted only with a value that skiff honors") {
  CHECK(gate_problem(34, "HostnameOverride", true).empty());
  CHECK(gate_problem(37, "HostnameOverride", true).empty());
  CHECK(gate_problem(37, "HostnameOverride", false).ends_with("always enabled in Kubernetes 1.37"));
  CHECK(gate_problem(36, "CBORServingAndStorage", false).empty());
  CHECK(gate_problem(36, "CBORServingAndStorage", true).ends_with("stays disabled"));
  CHECK(gate_problem(37, "MemoryQoS", true).ends_with("stays disabled"));
  CHECK(gate_problem(34, "ConstrainedImpersonation", false).starts_with("Kubernetes 1.34 has no"));
  CHECK(!emulate({{35}, {{"Unknown", true}}}));
  CHECK(release() == kDefaultRelease);
}

TEST_CASE("emulation: the gates of all fields exist, and lookups follow the release") {
  for (int minor = kOldestRelease.minor; minor <= kNewestRelease.minor; ++minor) {
    const auto restore = emulating({{minor}});
    for (const Type* type : types()) {
      CHECK(find_type(type->name) == type);
      for (const Field& field : type->fields) CHECK_NOTHROW(is_disabled(field));
    }
    const Resource& pods = *find_resource("", "v1", "pods");
    CHECK((pods.type->field("spec")->type->field("workloadRef") != nullptr) == (minor == 35));
    Value pod = parse_json(R"({"metadata":{"name":"p","namespace":"n"},"spec":{}})").value();
    apply_defaults(pods, pod);
    CHECK(pod["spec"]["enableServiceLinks"].as_bool());
    FieldErrors errors;
    validate(pods, pod, nullptr, "", errors);
    CHECK(!errors.empty());  // it has no containers
  }
}

TEST_CASE("emulation: defaults and status do not prevent a move down") {
  const auto restore = emulating({{37}});
  const Resource& sets = *find_resource("apps", "v1", "statefulsets");
  const auto with_limit = [](const std::string& limit) {
    return parse_json(R"({"spec":{"updateStrategy":{"type":"RollingUpdate","rollingUpdate":)"
                      R"({"partition":0,"maxUnavailable":)" +
                      limit + "}}}}")
        .value();
  };
  const UnsupportedFields in_36({{36}});
  CHECK(in_36.find(sets, with_limit("1")).empty());
  CHECK(in_36.find(sets, with_limit("2")) ==
        std::vector<std::string>{"RollingUpdateStatefulSetStrategy.maxUnavailable"});
  CHECK(UnsupportedFields({{36}, {{"MaxUnavailableStatefulSet", true}}})
            .find(sets, with_limit("2"))
            .empty());
  const Value pod = parse_json(R"({"status":{"allocatedResources":{"cpu":"1"}}})").value();
  CHECK(UnsupportedFields({{34}}).find(*find_resource("", "v1", "pods"), pod).empty());
}

}  // namespace skiff::api
