#include "apply/field_set.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/api/stored_json.hpp"
#include "skiff/api/value.hpp"

namespace field_set_test {

using namespace skiff;
using namespace skiff::api;

namespace {

FieldSet set(std::string_view text) {
  auto fields = FieldSet::read(to_json(*parse_json(text)), false);
  REQUIRE(fields.has_value());
  return std::move(*fields);
}

std::string text(const FieldSet& fields) { return fields.to_json(); }

}  // namespace

TEST_CASE("fieldsV1 is written in upstream's order and spelling") {
  const struct {
    std::string_view given;
    std::string_view written;
  } rows[] = {
      {"{}", "{}"},
      {R"({"f:b":{},"f:a":{".":{},"f:x":{}}})", R"({"f:a":{".":{},"f:x":{}},"f:b":{}})"},
      {R"({"f:a":{".":{}}})", R"({"f:a":{}})"},
      {R"({"i:10":{},"i:9":{},"v:\"b\"":{},"v:2":{},"v:10":{},"f:z":{},"k:{\"n\":1}":{}})",
       R"({"f:z":{},"k:{\"n\":1}":{},"v:2":{},"v:10":{},"v:\"b\"":{},"i:9":{},"i:10":{}})"},
      // Keys by name, numbers by value, the shorter string first.
      {R"({"k:{\"port\":443}":{},"k:{\"port\":80,\"a\":\"x\"}":{},"k:{\"port\":80}":{}})",
       R"({"k:{\"a\":\"x\",\"port\":80}":{},"k:{\"port\":80}":{},"k:{\"port\":443}":{}})"},
      {R"({"k:{\"n\":\"ab\"}":{},"k:{\"n\":\"a\"}":{},"k:{\"n\":\"a\",\"o\":1}":{}})",
       R"({"k:{\"n\":\"a\"}":{},"k:{\"n\":\"a\",\"o\":1}":{},"k:{\"n\":\"ab\"}":{}})"},
      {R"({"v:true":{},"v:null":{},"v:\"t\"":{},"v:-1":{},"v:false":{}})",
       R"({"v:-1":{},"v:\"t\"":{},"v:false":{},"v:true":{},"v:null":{}})"},
      // The same keys in another spelling are the same path element.
      {R"({"k:{\"b\":1, \"a\":2}":{"f:x":{}},"k:{\"a\":2,\"b\":1}":{}})",
       R"({"k:{\"a\":2,\"b\":1}":{".":{},"f:x":{}}})"},
      // A path element of an unknown type is skipped.
      {R"({"x:new":{"f:a":{}},"f:b":{}})", R"({"f:b":{}})"},
  };
  for (const auto& row : rows) {
    INFO(row.given);
    CHECK(text(set(row.given)) == row.written);
    CHECK(text(set(row.written)) == row.written);
  }
}

TEST_CASE("fieldsV1 that is malformed is refused") {
  for (const std::string_view bad :
       {"[]", "1", R"({"a":{}})", R"({"f:a":1})", R"({"ff":{}})", R"({"":{}})", R"({"k:[1]":{}})",
        R"({"k:{":{}})", R"({"i:x":{}})", R"({"v:":{}})", R"({"f:a":{"b":{}}})"}) {
    INFO(bad);
    const auto fields = FieldSet::read(bad, false);
    REQUIRE_FALSE(fields.has_value());
    CHECK(fields.error().code == Code::bad_request);
  }
}

TEST_CASE("fieldsV1 that is truncated or too deep is refused") {
  const std::string_view whole = R"({"f:a":{".":{},"k:{\"n\":1}":{}},"f:b":{}})";
  CHECK(FieldSet::read(whole, true).has_value());
  for (std::size_t size = 0; size < whole.size(); ++size)
    CHECK_FALSE(FieldSet::read(whole.substr(0, size), true).has_value());
  const auto nested = [](std::size_t depth) {
    std::string text;
    for (std::size_t i = 1; i < depth; ++i) text += R"({"f:a":)";
    return text + '{' + std::string(depth, '}');
  };
  CHECK(FieldSet::read(nested(kMaxObjectDepth), true).has_value());
  CHECK_FALSE(FieldSet::read(nested(kStoredLimits.max_depth + 2), true).has_value());
}

TEST_CASE("field set operations treat each path independently") {
  const std::string_view a = R"({"f:a":{".":{},"f:b":{},"f:c":{}},"f:d":{}})";
  const struct {
    std::string_view other;
    std::string_view sum;
    std::string_view difference;
    std::string_view common;
    std::string_view without_trees;
    bool contained;
  } rows[] = {
      {"{}", a, a, "{}", a, true},
      {a, a, "{}", a, "{}", true},
      {R"({"f:a":{}})", a, R"({"f:a":{"f:b":{},"f:c":{}},"f:d":{}})", R"({"f:a":{}})",
       R"({"f:d":{}})", true},
      {R"({"f:a":{"f:b":{}}})", a, R"({"f:a":{".":{},"f:c":{}},"f:d":{}})", R"({"f:a":{"f:b":{}}})",
       R"({"f:a":{".":{},"f:c":{}},"f:d":{}})", true},
      {R"({"f:d":{"f:x":{}},"f:e":{}})",
       R"({"f:a":{".":{},"f:b":{},"f:c":{}},"f:d":{".":{},"f:x":{}},"f:e":{}})", a, "{}", a, false},
  };
  for (const auto& row : rows) {
    INFO(row.other);
    const FieldSet other = set(row.other);
    FieldSet sum = set(a);
    sum.add(other);
    CHECK(text(sum) == row.sum);
    FieldSet difference = set(a);
    difference.subtract(other);
    CHECK(text(difference) == row.difference);
    FieldSet common = set(a);
    common.intersect(other);
    CHECK(text(common) == row.common);
    FieldSet without = set(a);
    without.subtract_trees(other);
    CHECK(text(without) == row.without_trees);
    CHECK(set(a).contains(other) == row.contained);
    CHECK(sum.contains(other));
    CHECK(sum.contains(set(a)));
  }
}

TEST_CASE("field set paths are formatted for messages") {
  const FieldSet fields =
      set(R"({"f:metadata":{"f:finalizers":{"v:\"x/y\"":{}}},"f:spec":{".":{},"f:ports":)"
          R"({"k:{\"port\":80,\"protocol\":\"TCP\"}":{".":{},"f:name":{}}},"f:args":{"i:3":{}}}})");
  Budget bytes(1000);
  CHECK(fields.paths(bytes) ==
        std::vector<std::string>{".spec", R"(.metadata.finalizers[="x/y"])", ".spec.args[3]",
                                 R"(.spec.ports[port=80,protocol="TCP"])",
                                 R"(.spec.ports[port=80,protocol="TCP"].name)"});
}

}  // namespace field_set_test
