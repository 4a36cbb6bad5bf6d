#include <algorithm>
#include <catch2/catch_test_macros.hpp>

#include "skiff/api/cel.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/patch.hpp"

namespace skiff::api::limits_test {

TEST_CASE("lookups in a large object follow every kind of change") {
  Value map;
  for (int i = 0; i < 1000; ++i) map.set(std::to_string(i), i);
  const auto found = [&] {
    int count = 0;
    for (int i = 0; i < 1000; ++i) count += map[std::to_string(i)].as_int(-1) == i ? 1 : 0;
    return count;
  };
  CHECK(found() == 1000);
  std::ranges::reverse(map.mutable_members());
  CHECK(found() == 1000);
  map.erase("500");
  std::vector<Member>& kept = map.mutable_members();
  CHECK(found() == 999);
  kept.erase(kept.begin());
  CHECK(found() == 998);
  map.set("500", 500);
  CHECK(found() == 999);
}

TEST_CASE("validation errors are capped") {
  FieldErrors errors;
  for (int i = 0; i < 1000; ++i) errors.required(std::to_string(i));
  CHECK(errors.causes().size() == 256);
  CHECK(errors.to_error("", "Pod", "p").message.ends_with("(further errors are omitted)"));
}

TEST_CASE("YAML may be deep or wide, but not both") {
  const std::string open(990, '['), close(990, ']');
  std::string items;
  for (int i = 0; i < 20'000; ++i) items += "1,";
  CHECK(parse_yaml(open + close).has_value());
  CHECK(parse_yaml("[" + items + "]").has_value());
  CHECK_FALSE(parse_yaml(open + items + close).has_value());
}

TEST_CASE("a JSON patch cannot move a large value thousands of times") {
  Value doc = Value::object({{"a", Value::array(std::vector<Value>(10'000, Value::array()))}});
  Value patch;
  for (int i = 0; i < 1000; ++i) {
    patch.push_back(Value::object({{"op", "move"}, {"from", "/a"}, {"path", "/b"}}));
    patch.push_back(Value::object({{"op", "move"}, {"from", "/b"}, {"path", "/a"}}));
    if (i == 10) CHECK(json_patch(doc, patch).has_value());
  }
  CHECK(json_patch(doc, patch).error().code == Code::too_large);
}

TEST_CASE("CEL values of exponential size exceed the cost limit") {
  std::string list = "[1]";
  for (int i = 0; i < 20; ++i) list += ".map(x,[x,x])";
  for (const std::string& text : {list, list + " == " + list, list + " in {1: 2}"}) {
    std::uint64_t budget = cel::kExpressionBudget;
    const auto result = cel::Program::compile(text, {}).value().evaluate({}, budget);
    CHECK(result.error().code == Code::too_large);
  }
}

}  // namespace skiff::api::limits_test
