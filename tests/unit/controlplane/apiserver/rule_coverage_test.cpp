#include <catch2/catch_test_macros.hpp>

#include "authz/rbac.hpp"

namespace rule_coverage_test {

TEST_CASE("the escalation check covers a cross product without enumerating it") {
  using skiff::apiserver::PolicyRule;
  std::vector<std::string> many;
  for (int i = 0; i < 300; ++i) many.push_back(std::to_string(i));
  const PolicyRule requested{many, many, many, many, {}};
  PolicyRule most_verbs = requested, last_verb = requested;
  most_verbs.verbs.pop_back();
  last_verb.verbs = {many.back()};
  skiff::Budget enough(3'000'000), small(100);
  CHECK(PolicyRule::covered(requested, {&most_verbs, &last_verb}, enough));
  CHECK_FALSE(PolicyRule::covered(requested, {&most_verbs, &last_verb}, small));
  last_verb.names.pop_back();
  CHECK_FALSE(PolicyRule::covered(requested, {&most_verbs, &last_verb}, enough));
  CHECK_FALSE(enough.exceeded());
}

}  // namespace rule_coverage_test
