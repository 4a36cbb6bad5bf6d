#include <catch2/catch_test_macros.hpp>

#include "skiff/features/history/fields.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::test::merge_test {
namespace {

struct MergeCase {
  const char* base;
  const char* changed;
  const char* current;
  const char* merged;
  const char* conflicts;
};

constexpr MergeCase kCases[] = {
    {"{a: 1, b: 1}", "{a: 2, b: 1}", "{a: 1, b: 3, c: 4}", "{a: 2, b: 3, c: 4}", ""},
    {"{a: 1, b: 1}", "{b: 1}", "{a: 1}", "{}", ""},
    {"{a: 1, b: 1}", "{a: 2, b: 1}", "{a: 2, b: 3}", "{a: 2, b: 3}", ""},
    {"{s: {a: 1}}", "{s: {a: 2}}", "{s: {a: 3, b: 1}}", "{s: {a: 2, b: 1}}", "s.a"},
    {"{a: 1, b: 1}", "{a: 2}", "{b: 2}", "{a: 2}", "a b"},
    {"{s: {a: 1}}", "{s: {a: 1, b: 1}}", "{}", "{s: {a: 1, b: 1}}", "s"},
    {"{}", "{s: {a: 1}}", "{s: {b: 1}}", "{s: {a: 1, b: 1}}", ""},
    {"{data: {a: x}}", "{data: {a: x, b: z}}", "{}", "{data: {b: z}}", ""},
    {"{l: [a]}", "{l: [a, b]}", "{l: [a, c]}", "{l: [a, b]}", "l"},
    {"{l: [{name: a, v: 1}]}", "{l: [{name: a, v: 2}, {name: b}]}",
     "{l: [{name: c}, {name: a, v: 1}]}", "{l: [{name: c}, {name: a, v: 2}, {name: b}]}", ""},
    {"{l: [{name: a}, {name: b}]}", "{l: [{name: b}, {name: a}]}",
     "{l: [{name: a, v: 1}, {name: b}]}", "{l: [{name: b}, {name: a, v: 1}]}", ""},
    {"{l: [{name: a}, {name: b}]}", "{l: [{name: a, v: 1}, {name: b}]}",
     "{l: [{name: b}, {name: a}]}", "{l: [{name: b}, {name: a, v: 1}]}", ""},
    {"{l: [{name: a}, {name: b}]}", "{l: [{name: b}]}", "{l: [{name: a, v: 1}, {name: b}]}",
     "{l: [{name: b}]}", "l[name=a]"},
};

TEST_CASE("merge keeps the changes of both sides, and names their conflicts") {
  const auto yaml = [](const char* text) { return api::parse_yaml(text).value(); };
  for (const MergeCase& c : kCases) {
    const history::Merged result =
        history::merge_changes(yaml(c.base), yaml(c.changed), yaml(c.current));
    CAPTURE(c.base, c.changed, c.current, api::to_json(result.document));
    CHECK((result.document == yaml(c.merged)));
    CHECK(join(result.conflicts, " ") == c.conflicts);
  }
}

}  // namespace
}  // namespace skiff::test::merge_test
