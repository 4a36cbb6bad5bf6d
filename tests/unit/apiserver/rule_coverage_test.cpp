#include <catch2/catch_test_macros.hpp>

#include "authz/rbac.hpp"

TEST_CASE("the escalation check covers a cross product without enumerating it") {
  using skiff::apiserver::PolicyRule;
  std::vector<std::string> many;
  for (int i = 0; i < 300; ++i) many.push_back(std::to_string(i));
  const PolicyRule wanted{many, many, many, many, {}};
  PolicyRule limit = wanted, rest = wanted;
  limit.verbs.pop_back();
  rest.verbs = {many.back()};
  skiff::Budget enough(3'000'000), small(100);
  CHECK(PolicyRule::covered(wanted, {&limit, &rest}, enough));
  CHECK_FALSE(PolicyRule::covered(wanted, {&limit, &rest}, small));
  rest.names.pop_back();
  CHECK_FALSE(PolicyRule::covered(wanted, {&limit, &rest}, enough));
  CHECK_FALSE(enough.exceeded());
}
