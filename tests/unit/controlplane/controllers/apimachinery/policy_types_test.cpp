#include "apimachinery/policy_types.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/api/schema.hpp"

namespace policy_types_test {

using namespace skiff;
using namespace skiff::controllers;

TEST_CASE("policy expressions are type-checked for the matched kinds") {
  const FindType find = [](const std::string& group, const std::string& version,
                           const std::string& resource, const std::string& kind) -> NamedType {
    const api::Resource* r = kind.empty() ? api::find_resource(group, version, resource)
                                          : api::find_kind(group, version, kind);
    if (!r) return {};
    return {group, version, std::string(r->kind), api::cel::type_of(*r->type)};
  };
  const auto policy = api::parse_yaml(R"(
spec:
  paramKind: {apiVersion: v1, kind: ConfigMap}
  matchConstraints:
    resourceRules:
    - {apiGroups: [apps], apiVersions: [v1], resources: [deployments, replicasets, "*"]}
    - {apiGroups: ["*"], apiVersions: [v1], resources: [pods]}
  variables:
  - {name: containers, expression: object.spec.template.spec.containers}
  validations:
  - expression: object.spec.replicas <= int(params.data.most)
  - expression: variables.containers.all(c, c.image.startsWith('example.com/'))
  - expression: object.spec.strategy.type == 'Recreate'
  - expression: object.replicas > 1
    messageExpression: "'no ' + request.userInfo.name"
)");
  const Document found = check_types(ValidatingAdmissionPolicy(*policy), find);
  const auto warnings = found->expression_warnings();
  REQUIRE(warnings.size() == 3);
  CHECK(warnings[0].field_ref() == "spec.validations[2].expression");
  CHECK(warnings[0].warning().starts_with(
      "apps/v1, Kind=ReplicaSet: ERROR: <input>:1:12: undefined field 'strategy'\n"));
  CHECK(warnings[1].warning() ==
        "apps/v1, Kind=Deployment: ERROR: <input>:1:7: undefined field 'replicas'\n"
        " | object.replicas > 1\n | ......^\n\n"
        "apps/v1, Kind=ReplicaSet: ERROR: <input>:1:7: undefined field 'replicas'\n"
        " | object.replicas > 1\n | ......^\n");
  CHECK(warnings[2].field_ref() == "spec.validations[3].messageExpression");
}

}  // namespace policy_types_test
