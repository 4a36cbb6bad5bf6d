// Tests tables and -o formats.
#include "output.hpp"

#include <catch2/catch_test_macros.hpp>

namespace output_test {

using namespace skiff;
using namespace skiff::kubectl;
using api::Value;

namespace {

const Value& list() {
  static const Value v = *api::parse_yaml(R"(
kind: List
items:
- {apiVersion: v1, kind: Pod, metadata: {name: a, managedFields: [{x: 1}]}, spec: {num: 1, c: [{i: p}, {i: q}]}}
- {apiVersion: v1, kind: Pod, metadata: {name: b}, spec: {num: 2, t: "<&>"}}
)");
  return v;
}

std::string rendered(const std::string& format) {
  const auto text = render(format, list());
  return text ? *text : "error: " + text.error().message;
}

}  // namespace

TEST_CASE("columns are three spaces apart and at least six wide") {
  CHECK(format_table({{"A", "LONG NAME", "C"}, {"1", "x", "last"}}) ==
        "A     LONG NAME   C\n1     x           last\n");
  std::vector<std::size_t> widths;
  (void)format_table({{"longer", "x"}}, &widths);
  CHECK(format_table({{"a", "b"}}, &widths) == "a        b\n");
}

TEST_CASE("Go templates") {
  const std::pair<const char*, const char*> rows[] = {
      {"{{range .items}}{{.metadata.name}}{{range .spec.c}} {{.i}}{{end}};{{end}}", "a p q;b;"},
      {"{{(index .items 0).spec}} {{.absent.more}}", "map[c:[map[i:p] map[i:q]] num:1] <no value>"},
      {R"({{range $i, $p := .items -}} {{printf "%02d:%-2s|" $i $p.metadata.name}} {{- end}})",
       "00:a |01:b |"},
      {"{{range .items}}{{if gt .spec.num 1}}more{{else if .spec}}one{{end}}{{end}}", "onemore"},
      {"{{and .absent (index .absent 0)}}", "<no value>"},
  };
  for (const auto& [text, want] : rows) CHECK(rendered(std::string("go-template=") + text) == want);
  for (const char* text :
       {"{{", "{{}}", "{{end}}", "{{if 1}}", "{{(.a}}", "{{\"a\\", "{{/*", "{{.a .b}}", "{{$x}}",
        "{{index .items 2}}", "{{.kind.a}}", "{{eq 1 \"1\"}}", "{{len}}", "{{printf \"%\"}}",
        "{{range .kind}}{{end}}", "{{define \"a\"}}{{end}}"}) {
    CAPTURE(text);
    CHECK(!render(std::string("go-template=") + text, list()));
  }
  CHECK(!render("go-template={{" + std::string(100'000, '('), list()));
}

TEST_CASE("JSONPath templates and custom columns") {
  const std::pair<const char*, const char*> rows[] = {
      {"jsonpath={.items[*].metadata.name}", "a b"},
      {"jsonpath={range .items[*]}{.metadata.name}={.spec.num}{\"\\n\"}{end}", "a=1\nb=2\n"},
      {"jsonpath={range .items[*]}{range .spec.c[*]}{.i}{end};{end}", "pq;;"},
      {"jsonpath=x{'{'}y{.kind}", "x{yList"},
      {"jsonpath={.items[0].spec.c}", R"([{"i":"p"},{"i":"q"}])"},
      {"custom-columns=N:.metadata.name,I:.spec.c[*].i", "N     I\na     p,q\nb     <none>\n"},
      {"name", "pod/a\npod/b\n"},
      {"jsonpath={.a", "error: error parsing jsonpath {.a, unclosed action"},
      {"jsonpath={end}", "error: error parsing jsonpath {end}, not in range, nothing to end"},
      {"custom-columns=N",
       "error: unexpected custom-columns spec: N, expected <header>:<json-path-expr>"}};
  for (const auto& [format, text] : rows) CHECK(rendered(format) == text);
  CHECK(rendered("json").find("managedFields") == std::string::npos);
  CHECK(rendered("json").find("\\u003c\\u0026\\u003e") != std::string::npos);
  CHECK(rendered("xml").starts_with("error: unable to match a printer"));
}

TEST_CASE("JSON has Go's escapes, and no others") {
  CHECK(go_json("<\u20ac\u2028a\u2029&") == "\"\\u003c\u20ac\\u2028a\\u2029\\u0026\"");
}

TEST_CASE("an error shows each of its causes once") {
  Error error = invalid("denied: too long");
  CHECK(error_line(error) == "Error from server (Invalid): denied: too long");
  error.details = std::make_shared<ErrorDetails>(
      ErrorDetails{.causes = {{"", "too long", "spec.a"}, {"", "too small", "spec.b"}}});
  CHECK(error_line(error) == "Error from server (Invalid): denied: too long\n* spec.b: too small");
}

}  // namespace output_test
