#include <catch2/catch_test_macros.hpp>

#include "skiff/api/config_formats.hpp"

namespace decoder_test {

using namespace skiff;
using namespace skiff::api;

constexpr std::string_view kShape = R"(
kind: is A B
name: text
title: string
count: int
ratio: number
enabled: bool
names: texts
extra: any
defaults: {enforce: string}
rules: [{path: string, limits: {burst: int}}]
hosts: {$each: {endpoint: [text]}}
loose: {$lenient: true, known: int}
$when: {kind: {B: {onlyB: int}}}
)";

// The document as JSON, or the error.
std::string decoded(std::string_view bytes) {
  const auto result = decode_config(bytes, ConfigFormat::parse(kShape));
  return result ? to_json(result->document) : result.error().message;
}

std::string utf16(std::u16string_view text, bool big_endian) {
  std::string out;
  for (const char16_t unit : u"\uFEFF" + std::u16string(text)) {
    out += static_cast<char>(big_endian ? unit >> 8U : unit & 0xFFU);
    out += static_cast<char>(big_endian ? unit & 0xFFU : unit >> 8U);
  }
  return out;
}

TEST_CASE("configuration: scalars stay as written, and empty keys are unset") {
  const std::pair<const char*, const char*> rows[] = {
      {"# nothing", "null"},
      {"names: [0123, 1.30, no, 1e3, 0x1F, .inf, 2001-01-01, ~, 'null']",
       R"({"names":["0123","1.30","no","1e3","0x1F",".inf","2001-01-01","null"]})"},
      {"name:\ncount: ~\ndefaults: null\nrules:\n#- path: a", "{}"},
      {"hosts: {010: , yes: {}}", R"({"hosts":{"010":null,"yes":{}}})"},
      {"count: 2.0\nratio: 1\nenabled: yes\ntitle: !!str 1",
       R"({"count":2,"ratio":1,"enabled":true,"title":"1"})"},
      {"extra: {a: [1, '1', off]}", R"({"extra":{"a":[1,"1",false]}})"},
      {"count: &n 010\nname: *n", R"({"count":8,"name":"010"})"},
      {"rules: [&r {path: a}, {<<: [*r], path: b}, {<<: *r}]",
       R"({"rules":[{"path":"a"},{"path":"b"},{"path":"a"}]})"},
      {"---\nkind: B\nonlyB: 1\n---\n# nothing\n", R"({"kind":"B","onlyB":1})"},
      {"{\n\t\"name\": \"a\\/b\"\n}", R"({"name":"a/b"})"},
  };
  for (const auto& [text, json] : rows) CHECK(decoded(text) == json);
}

TEST_CASE("configuration: a mistake is reported with its line and the likely correction") {
  const std::pair<const char*, const char*> rows[] = {
      {"name: a\ndefault: {}", R"(line 2: unknown key "default"; did you mean "defaults"?)"},
      {"NAME:", R"(line 1: unknown key "NAME"; did you mean "name"?)"},
      {"enab: true", R"(line 1: unknown key "enab"; did you mean "enabled"?)"},
      {"$when: {}", R"(line 1: unknown key "$when")"},
      {"kind: A\nonlyB: 1", R"(line 2: unknown key "onlyB")"},
      {"defaults:\nenforce: a", R"(line 2: unknown key "enforce"; it belongs under defaults)"},
      {"rules:\n- limits:\n  burst: 1",
       R"(line 3: unknown key "burst" in rules[0]; it belongs under rules[0].limits)"},
      {"defaults:\n  count: 1",
       R"(line 2: unknown key "count" in defaults; it belongs at the top level)"},
      {"hosts:\n  a:\n  endpoint: [b]",
       R"(line 3: unknown key "endpoint" in hosts; it belongs under hosts.NAME)"},
      {"name: a\nname: b", R"(line 2: key "name" already set in map)"},
      {"{\"name\": 1,\n\"name\": 1}", R"(line 2: key "name" already set in map)"},
      {"name: a\n---\ncount: 1", "line 3: a second document; the file must have one"},
      {"- name: a", "line 1: the top level: expected a mapping"},
      {"\nhosts:\n- a", "line 2: hosts: expected a mapping"},
      {"rules:\n- {}\n- a", "line 3: rules[1]: expected a mapping"},
      {"rules: {path: a}", "line 1: rules: expected a list"},
      {"name: [a]", "line 1: name: expected a string"},
      {"names: {a: b}", "line 1: names: expected a value or a list of values"},
      {"title: 1.30", "line 1: title: expected a string; put it in quotes"},
      {"enabled: 'true'", "line 1: enabled: expected true or false, without quotes"},
      {"count: 1.5", "line 1: count: expected an integer"},
      {"ratio: .nan", "line 1: ratio: expected a number"},
      {"kind: C", "line 1: kind: expected A or B"},
      {"loose: {known: a}", "line 1: loose.known: expected an integer"},
      {"name: a\n- b", "yaml: line 2: did not find expected key"},
  };
  for (const auto& [text, message] : rows) CHECK(decoded(text) == message);
}

TEST_CASE("configuration: a lenient format warns") {
  const auto result = decode_config("kind: a\nkind: b\nrule: []\n---\nx: 1", audit_policy_format());
  CHECK(to_json(result.value().document) == R"({"kind":"b"})");
  CHECK(result->warnings ==
        std::vector<std::string>{"line 5: a second document; the file must have one",
                                 R"(line 2: key "kind" already set in map)",
                                 R"(line 3: unknown key "rule"; did you mean "rules"?)"});
  CHECK(decoded("loose: {knwon: 1}") == R"({"loose":{}})");
}

TEST_CASE("configuration and manifests are read as Windows saves them") {
  const std::string mark = "\xEF\xBB\xBF";
  const std::string expected = to_json(Value::object({{"name", "\u00E9\U0001F600"}}));
  for (const std::string& bytes :
       {mark + "name: \u00E9\U0001F600\r\n", mark + expected,
        utf16(u"name: \u00E9\U0001F600\r\n", false), utf16(u"name: \u00E9\U0001F600", true),
        utf16(u"{\r\n\t\"name\": \"\u00E9\U0001F600\"\r\n}\r\n", false)}) {
    CHECK(decoded(bytes) == expected);
    CHECK(to_json(parse_yaml(bytes).value()) == expected);
    CHECK(to_json(parse_yaml_stream(bytes).value().at(0)) == expected);
  }
  CHECK(decoded(mark) == "null");
  CHECK(decoded(mark + "name: a\r\n" + mark + "count: 1\r\n") == R"({"name":"a","count":1})");
  for (const std::string& joined : {mark + "a: 1\r\n---\r\n" + mark + "# b\r\nb: 2\r\n",
                                    mark + "---\r\na: 1\r\n" + mark + "---\r\nb: 2\r\n",
                                    utf16(u"a: 1\r\n---\r\n", false) + utf16(u"b: 2", false)}) {
    CHECK(to_json(Value::array(parse_yaml_stream(joined).value())) == R"([{"a":1},{"b":2}])");
  }
}

TEST_CASE("configuration and manifests: an invalid byte is reported with its line") {
  const std::string beyond_one_buffer(50'000, '\n');
  const std::pair<std::string, const char*> rows[] = {
      {"name: a\r\n# caf\xE9 au lait\r\n", "line 2: "},
      {beyond_one_buffer + "\xFF", "line 50001: "},
      {std::string("\n\n\0", 3), "line 3: "},
      {utf16(u"name: a\r\n", false) + "x", "line 2: "},
  };
  for (const auto& [bytes, line] : rows) {
    CHECK(decoded(bytes).starts_with(line));
    CHECK(parse_yaml_stream(bytes).error().message.starts_with(std::string("yaml: ") + line));
  }
}

// A document with every key of `shape`.
Value example_of(const Value& shape) {
  if (shape.is_array()) return Value::array({example_of(shape.items().front())});
  Value out = Value::object();
  for (const auto& [key, type] : shape.members()) {
    if (key != "$lenient" && key != "$when") out.set(key, example_of(type));
  }
  const std::string_view type = shape.as_string();
  if (shape.is_object()) return out;
  if (type.starts_with("is ")) return type.substr(type.rfind(' ') + 1);
  if (type == "bool") return true;
  return type == "string" ? Value("a") : Value(1);
}

TEST_CASE("configuration: Kubernetes' formats use only known types") {
  for (const ConfigFormat& format :
       {abac_policy_format(), admission_format(), admission_plugin_format("PodSecurity"),
        audit_policy_format(), authentication_format(), authorization_format(),
        credential_provider_format(), encryption_format(), kubelet_format(), scheduler_format()}) {
    CHECK(decode_config(to_json(example_of(format.shape)), format).value().warnings.empty());
  }
}

}  // namespace decoder_test
