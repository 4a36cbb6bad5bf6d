// A small custom resource is processed on the event loop, unless its schema multiplies the work.
#include <catch2/catch_test_macros.hpp>

#include "apply/typed.hpp"
#include "crd/custom.hpp"
#include "crd/rules.hpp"

namespace skiff::api::allowance_test {

// Replaces the `*` in `text` by `count` copies of `item`.
Value expand(std::string text, const std::string& item, int count) {
  std::string items = item;
  while (--count > 0) items += ',' + item;
  return parse_json(text.replace(text.find('*'), 1, items)).value();
}

bool fits_on_loop(const Value& schema, Value doc) {
  return LoopAllowance().attempt([&] {
    FieldErrors errors;
    std::uint64_t budget = custom::kObjectBudget;
    custom::apply_defaults(schema, doc);
    fields_of(doc, Shape::of(schema));
    custom::validate(schema, doc, nullptr, errors);
    custom::validate_rules(schema, doc, nullptr, errors, budget);
  });
}

TEST_CASE("each product of a schema and an object is charged to the loop's allowance") {
  const struct {
    std::string schema, repeated, item;
  } rows[] = {
      {R"({"items":{"properties":{"a":{"default":[*]}}}})", "1", "{}"},
      {R"({"items":{"enum":[*,2]}})", "1", "2"},
      {R"({"items":{"allOf":[*]}})", "{}", "1"},
      {R"({"items":{"required":[*]}})", R"("a")", R"({"a":1})"},
      {R"({"items":{"pattern":"*|b"}})", "a", R"("b")"},
      {R"({"items":{"x-kubernetes-validations":[*]}})", R"({"rule":"true"})", "1"},
      {R"({"type":"array","x-kubernetes-list-type":"map","x-kubernetes-list-map-keys":[*]})",
       R"("a")", R"({"a":1})"},
  };
  for (const auto& row : rows) {
    INFO(row.schema);
    const Value doc = expand("[*]", row.item, 1000);
    CHECK(fits_on_loop(expand(row.schema, row.repeated, 1), doc));
    CHECK_FALSE(fits_on_loop(expand(row.schema, row.repeated, 900), doc));
  }
}

TEST_CASE("a format with a large pattern is not checked on the loop") {
  CHECK(fits_on_loop(Value::object({{"format", "date-time"}}), "2026-01-01T00:00:00Z"));
  CHECK_FALSE(fits_on_loop(Value::object({{"format", "hostname"}}), "a"));
}

TEST_CASE("defaulting that the allowance has stopped can be repeated") {
  const Value schema = expand(
      R"({"items":{"properties":{"a":{"default":[*],"items":{"properties":{"b":{"default":1}}}}}}})",
      "{}", 100);
  Value stopped = expand("[*]", "{}", 100), whole = stopped;
  CHECK_FALSE(LoopAllowance().attempt([&] { custom::apply_defaults(schema, stopped); }));
  custom::apply_defaults(schema, stopped);
  custom::apply_defaults(schema, whole);
  CHECK(to_json(stopped) == to_json(whole));
}

}  // namespace skiff::api::allowance_test
