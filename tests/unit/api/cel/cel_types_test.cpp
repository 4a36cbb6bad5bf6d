// Tests that CEL type checking and cost estimation match upstream's checker.
#include <catch2/catch_test_macros.hpp>

#include "crd/rules.hpp"
#include "skiff/api/cel_types.hpp"
#include "skiff/api/crd.hpp"

namespace skiff::api::cel::cel_types_test {
namespace {

const char* const kSchema = R"(
type: object
required: [name]
properties:
  name: {type: string, maxLength: 10}
  text: {type: string}
  color: {type: string, enum: [red, green]}
  count: {type: integer}
  share: {type: number}
  open: {type: boolean}
  when: {type: string, format: date-time}
  port: {x-kubernetes-int-or-string: true}
  few: {type: array, maxItems: 5, items: {type: string, maxLength: 20}}
  many: {type: array, items: {type: integer}}
  tags: {type: object, maxProperties: 3, additionalProperties: {type: string, maxLength: 4}}
  inner: {type: object, properties: {my-field: {type: string}, in: {type: integer}}}
)";

// "bool 5": the type of the result and the highest cost; or the error.
std::string outcome(std::string_view text) {
  const TypePtr self = type_of_schema(parse_yaml(kSchema).value(), false);
  const auto checked = cel::check(text, {{"self", self}, {"oldSelf", optional_type(self)}},
                                  Extension::device_selector);
  if (!checked) return checked.error().message;
  return checked->type->text() + " " + std::to_string(checked->max_cost);
}

struct Case {
  const char* text;
  const char* result;
};

}  // namespace

TEST_CASE("types and costs of expressions") {
  const Case cases[] = {
      {"true", "bool 0"},
      {"self.open", "bool 2"},
      {"self.count + 1", "int 3"},
      {"self.count > 1 && self.share < 1", "bool 6"},
      {"self.name == 'abc'", "bool 3"},  // three characters to compare
      {"self.name.startsWith('0123456789ab')", "bool 4"},
      {"self.text.contains(self.name)", "bool 1258296"},  // a name in 3 MB of text
      {"self.text.matches('^[a-z]+$')", "bool 629148"},
      {"has(self.name) || has(self.text)", "bool 2"},
      {"self.inner.my__dash__field + 'x'", "string 314576"},
      {"self.inner.__in__", "int 3"},
      {"self.few[0]", "string 3"},
      {"self.tags['a']", "string 3"},
      {"self.few.all(f, f == 'x')", "bool 28"},
      {"self.many.all(m, m > 0)", "bool 7864318"},
      {"self.few.map(f, f + '!')", "list(string) 123"},
      {"self.few.filter(f, f != '')", "list(string) 83"},
      {"self.few.exists_one(f, true)", "bool 14"},
      {"[1, 2].size()", "int 11"},
      {"{'a': 1}.size() + 1", "int 32"},
      {"size(self.text) > 5 ? 'long' : 'short'", "string 4"},
      {"oldSelf.hasValue() ? oldSelf.value().count : 0", "int 5"},
      {"oldSelf.?count.orValue(0)", "int 3"},
      {"self.port == 80 || self.port == 'http'", "bool 6"},
      {"type(self.port) == int", "bool 4"},
      {"quantity('1Gi').isLessThan(quantity('2Gi'))", "bool 3"},
      {"cel.bind(n, self.count, n + n)", "int 15"},
      {"self.when > timestamp('2026-01-01T00:00:00Z')", "bool 4"},
      {"url(self.text).getHost()", "string 314576"},
  };
  for (const Case& c : cases) {
    INFO(c.text);
    CHECK(outcome(c.text) == c.result);
  }
}

// Expected results from upstream's cost estimator: a CRD must be accepted if and only if upstream
// accepts it. MAX means that the limit in the first column is omitted.
TEST_CASE("CEL rule costs match upstream") {
  struct Row {
    const char* schema;
    const char* rule;
    std::uint64_t unlimited;
    int limit;
    std::uint64_t limited;
  };
  const char* const numbers = "{type: array, maxItems: MAX, items: {type: number}}";
  const char* const texts = "{type: array, maxItems: MAX, items: {type: string}}";
  const char* const short_texts =
      "{type: array, maxItems: MAX, items: {type: string, maxLength: MAX}}";
  const char* const text = "{type: string, maxLength: MAX}";
  const char* const number_map =
      "{type: object, maxProperties: MAX, additionalProperties: {type: number}}";
  const char* const time_map =
      "{type: object, maxProperties: MAX, additionalProperties: {type: string, format: date-time}}";
  const char* const objects =
      "{type: array, maxItems: MAX, items: {type: object, required: [required], "
      "properties: {required: {type: string}, optional: {type: string}}}}";
  const Row rows[] = {
      {numbers, "self.all(x, true)", 4718591, 10, 32},
      {texts, "self.all(x, true)", 3145727, 20, 62},
      {number_map, "self.all(x, true)", 1348169, 10, 32},
      {time_map, "self.all(x, true)", 349526, 25, 77},
      {number_map, "has(self.x)", 1, 100, 1},
      {text, "self.contains('test')", 314574, 10, 5},
      {text, "self.startsWith('test')", 2, 15, 2},
      {text, "size(self + \"hello\") > size(\"hello\")", 314578, 4, 7},
      {numbers, "self[1] == 0.0", 2, 5000, 2},
      {texts, "self[1] == self[1]", 314577, 8, 314577},
      {numbers, "self.all(x, self.all(y, self.all(z, true)))", 0, 10, 3552},
      {text, "self.matches('x')", 314574, 50, 22},
      {text, "''.matches('(((((((((())))))))))[0-9]')", 7, 10, 7},
      {text, "self.matches('')", 1, 100, 1},
      {text, "self == 'x'", 2, 0, 1},
      {numbers, "self.all(x, x == 0.0)", 6291454, 6291456, 25165826},
      {objects, "self[0] == null", 2, 422, 2},
      {time_map, "self['a'] == self['b']", 8, 7, 8},
      {text, "self.find('[0-9]+') == ''", 629147, 10, 11},
      {short_texts, "self.join(' ') == 'aa bb'", 329853068905, 10, 43},
      {short_texts, "self.isSorted() == true", 329854432052, 10, 52},
      {text, "self.lowerAscii() == 'lower!'", 314575, 10, 6},
      {number_map, "oldSelf.size() == self.size()", 5, 10, 5},
      {"{x-kubernetes-int-or-string: true, maxLength: MAX}", "isQuantity(self)", 314574, 20, 9},
      {"{type: array, maxItems: MAX, items: {x-kubernetes-int-or-string: true}}", "self[0] == 5", 3,
       10, 3},
      {"{type: object, properties: {str: {type: string, maxLength: MAX}, "
       "before: {type: string, maxLength: 2}, after: {type: string, maxLength: 4}}}",
       "self.str.replace(self.before, self.after) == 'does not matter'", 629154, 4, 12},
      {"{type: object, properties: {str: {type: string, maxLength: MAX}, "
       "separator: {type: string, maxLength: MAX}}}",
       "self.str.split(self.separator) == []", 629160, 10, 22},
  };
  const auto cost = [](std::string schema, const char* rule, const std::string& limit) {
    for (auto at = schema.find("MAX"); at != std::string::npos; at = schema.find("MAX")) {
      schema.replace(at, 3, limit);
    }
    const TypePtr self = type_of_schema(parse_yaml(schema).value(), false);
    return cel::check(rule, {{"self", self}, {"oldSelf", self}}).value().max_cost;
  };
  for (const Row& row : rows) {
    INFO(row.schema << " " << row.rule);
    if (row.unlimited != 0) CHECK(cost(row.schema, row.rule, "null") == row.unlimited);
    CHECK(cost(row.schema, row.rule, std::to_string(row.limit)) == row.limited);
  }
}

TEST_CASE("CEL type errors include their position") {
  CHECK(outcome("self.count == 'x'") ==
        "ERROR: <input>:1:12: found no matching overload for '_==_' applied to '(int, string)'\n"
        " | self.count == 'x'\n | ...........^");
  CHECK(outcome("self.missing > 1") ==
        "ERROR: <input>:1:5: undefined field 'missing'\n | self.missing > 1\n | ....^");
  const Case cases[] = {
      {"self.count.startsWith('a')",
       "found no matching overload for 'startsWith' applied to 'int.(string)'"},
      {"self.count.x", "type 'int' does not support field selection"},
      {"self.count.all(c, true)", "expression of type 'int' cannot be range of a comprehension"},
      {"self.few.all(f, f)", "expected type 'bool' but found 'string'"},
      {"self.open && 1", "expected type 'bool' but found 'int'"},
      {"!self.count", "found no matching overload for '!_' applied to '(int)'"},
      {"self.open ? 1 : 'a'", "found no matching overload for '_?_:_'"},
      {"[1, 'a']", "expected type 'int' but found 'string'"},
      {"self.few['a']",
       "found no matching overload for '_[_]' applied to '(list(string), string)'"},
      {"1 in self.few", "found no matching overload for '@in' applied to '(int, list(string))'"},
      {"self.name == null",
       "found no matching overload for '_==_' applied to '(string, null_type)'"},
  };
  for (const Case& c : cases) {
    INFO(c.text);
    INFO(outcome(c.text));
    CHECK(outcome(c.text).find(c.result) != std::string::npos);
  }
}

TEST_CASE("CRD rules are type-checked against the schema") {
  const auto error_messages = [](std::string_view schema) {
    FieldErrors errors;
    validate_custom_schema("schema", parse_yaml(schema).value(), errors);
    std::string out;
    for (const Cause& c : errors.causes()) out += c.field + ": " + c.message + "\n";
    return out;
  };
  const std::string bounded = R"({type: object, properties: {list: {type: array, maxItems: 10,
    items: {type: string, maxLength: 10, x-kubernetes-validations: [{rule: "self != ''"}]}}}})";
  CHECK(error_messages(bounded).empty());
  const std::string atomic_parent = R"({type: object, properties: {ref: {type: object,
    x-kubernetes-map-type: atomic, properties: {port: {type: integer,
    x-kubernetes-validations: [{rule: "self == oldSelf"}]}}}}})";
  CHECK(error_messages(atomic_parent).empty());
  const std::string endless = error_messages(
      "{type: object, properties: {list: {type: array, items: {type: string, "
      "x-kubernetes-validations: [{rule: \"self.contains(self)\"}]}}}}");
  INFO(endless);
  CHECK(endless.find("estimated rule cost exceeds budget by factor of more than 100x (try "
                     "simplifying the rule, or adding maxItems, maxProperties, and maxLength where "
                     "arrays, maps, and strings are declared)") != std::string::npos);
  CHECK(endless.find("contributed to estimated rule cost total exceeding cost limit for entire "
                     "OpenAPIv3 schema") != std::string::npos);
  struct Row {
    const char* rule;
    const char* error_message;
  };
  const Row rows[] = {
      {"self.a", "cel expression must evaluate to a bool"},
      {"self.b == 1", "undefined field 'b'"},
      {"self.a == 'x'", "found no matching overload"},
      {"self.metadata.name == self.kind", ""},
      {"self.metadata == self", "found no matching overload"},
      {"self.kind.matches('(')", "invalid matches argument"},
      {"self.kind.find('(') == ''", "invalid find argument"},
      {"duration('1d') > duration('1h')", "invalid duration argument"},
  };
  for (const Row& row : rows) {
    const std::string reported = error_messages(
        std::string("{type: object, properties: {a: {type: integer}}, x-kubernetes-validations: "
                    "[{rule: \"") +
        row.rule + "\"}]}");
    INFO(row.rule << ": " << reported);
    if (*row.error_message == '\0') {
      CHECK(reported.empty());
    } else {
      CHECK(reported.find(row.error_message) != std::string::npos);
    }
  }
}

TEST_CASE("a rule's fieldPath must name a field, where its failure is then reported") {
  const auto schema_with = [](const std::string& path) {
    Value out = parse_yaml(R"({type: object, properties: {
      a: {type: object, properties: {b.c: {type: string}, "it's": {type: string}}},
      m: {type: object, additionalProperties: {type: string}},
      l: {type: array, items: {type: string}}}})")
                    .value();
    const Value rule = Value::object({{"rule", "false"}, {"fieldPath", path}});
    out.set("x-kubernetes-validations", Value::array({rule}));
    return out;
  };
  const Case cases[] = {{".a", "a"},
                        {".a['b.c']", "a.b.c"},
                        {"['a']['it\\'s']", "a.it's"},
                        {".m.any", "m[any]"},
                        {".m['x']", "m[x]"},
                        {"a", ""},
                        {".x", ""},
                        {".a.", ""},
                        {" ", ""},
                        {".l[0]", ""},
                        {".a['b.c'", ""},
                        {".m['\\q']", ""},
                        {".m.x.y", ""},
                        {".m.a\nb", ""}};
  for (const Case& c : cases) {
    INFO(c.text);
    const Value schema = schema_with(c.text);
    FieldErrors refused, failed;
    validate_custom_schema("schema", schema, refused);
    CHECK(refused.empty() == (*c.result != '\0'));
    std::uint64_t budget = custom::kObjectBudget;
    custom::validate_rules(schema, Value::object(), nullptr, failed, budget);
    if (refused.empty()) CHECK(failed.causes()[0].field == c.result);
  }
}

TEST_CASE("the sum of an empty list in a rule has the type of its elements") {
  const Value schema = parse_yaml(R"x({type: array, items: {type: string, format: duration},
    x-kubernetes-validations: [{rule: "self.sum() < duration('25h')"}]})x")
                           .value();
  for (const auto& [list, valid] :
       {std::pair("[]", true), {"[1d]", true}, {"[1d, 2 hours]", false}}) {
    FieldErrors errors;
    std::uint64_t budget = custom::kObjectBudget;
    custom::validate_rules(schema, parse_yaml(list).value(), nullptr, errors, budget);
    CHECK(errors.empty() == valid);
  }
}

}  // namespace skiff::api::cel::cel_types_test
