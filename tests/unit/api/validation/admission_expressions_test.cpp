#include <catch2/catch_test_macros.hpp>
#include <fstream>

#include "skiff/api/codec.hpp"
#include "skiff/api/patch.hpp"
#include "support/source_path.hpp"

namespace admission_expressions_test {

using namespace skiff::api;

namespace {

Value policy_with(const Value& part) {
  Value doc =
      parse_yaml(R"({apiVersion: admissionregistration.k8s.io/v1, metadata: {name: a}, spec: {
      matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE],
                                          resources: [pods]}]}}})")
          .value();
  const char* own =
      part.has("mutations")
          ? "{kind: MutatingAdmissionPolicy, spec: {reinvocationPolicy: Never}}"
          : "{kind: ValidatingAdmissionPolicy, spec: {validations: [{expression: 'true'}]}}";
  merge_patch(doc, parse_yaml(own).value());
  merge_patch(doc, Value::object({{"spec", part}}));
  return doc;
}

// Whether the policy's spec is valid as a new one, or as an update of `old`.
bool is_valid(Value doc, std::optional<Value> old = std::nullopt) {
  const Resource& resource =
      *find_kind("admissionregistration.k8s.io", "v1", doc["kind"].as_string());
  for (Value* one : {&doc, old ? &*old : &doc}) {
    REQUIRE(decode(*resource.type, *one, nullptr).has_value());
    apply_defaults(resource, *one);
  }
  FieldErrors errors;
  validate(resource, doc, old ? &*old : nullptr, "", errors);
  return std::ranges::none_of(errors.causes(), [](auto& c) { return c.field.starts_with("spec"); });
}

}  // namespace

TEST_CASE("a policy's expressions are compiled as upstream does, unless they are stored") {
  std::ifstream file(skiff::test::source_path("tests/unit/api/testdata/policy_expressions.yaml"));
  const Value cases = parse_yaml(std::string(std::istreambuf_iterator<char>(file), {})).value();
  for (const Member& group : cases.members()) {
    for (const Value& part : group.value.items()) {
      INFO(to_json(part));
      const Value policy = policy_with(part);
      Value changed = policy;
      merge_patch(changed, parse_yaml("{spec: {failurePolicy: Ignore}}").value());
      CHECK(is_valid(policy) == (group.name == "accepted"));
      if (group.name != "refused") CHECK(is_valid(changed, policy));
    }
  }
  const auto stored = cases["stored"].items();
  CHECK_FALSE(is_valid(policy_with(stored[0]), policy_with(stored[1])));
  // Without its parameter, the stored expression could no longer be evaluated.
  const Value with_params = policy_with(parse_yaml(R"({paramKind: {apiVersion: v1, kind: Secret},
      validations: [{expression: "1 + 'a' == params"}]})")
                                            .value());
  Value without = with_params;
  merge_patch(without, parse_yaml("{spec: {paramKind: null}}").value());
  CHECK_FALSE(is_valid(without, with_params));
}

}  // namespace admission_expressions_test
