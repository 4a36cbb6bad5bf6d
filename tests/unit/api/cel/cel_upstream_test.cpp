// Compares CEL with the verdicts of cel-go in Kubernetes' environment, which tests/upstream/cel
// prints. SKIFF_CEL_VERDICTS names another file than the recorded sample.
#include <catch2/catch_test_macros.hpp>
#include <fstream>

#include "cel/formatting.hpp"
#include "cel/functions.hpp"
#include "skiff/lib/base/text.hpp"
#include "support/source_path.hpp"

namespace skiff::api::cel::cel_upstream_test {
namespace {

std::string printable(std::string_view text) {
  std::string out = "'";
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    out += byte < ' ' || byte > '~' ? fmt::format("<{:02x}>", byte) : std::string(1, c);
  }
  return out + "'";
}

// The Go program has the same function.
std::string show(const Data& d) {
  if (d.is_null()) return "null";
  if (const auto* text = d.get<std::string>()) return printable(*text);
  if (const auto* bytes = d.get<Bytes>()) return "b" + printable(bytes->value);
  if (const auto* o = d.get<Optional>()) return "?" + (o->value ? show(*o->value) : "");
  if (const auto* type = d.get<TypeName>()) return "type(" + type->value + ")";
  if (const auto text = scalar_text(d)) return type_name(d) + "(" + *text + ")";
  std::vector<std::string> parts;
  for (const Entry& e : entries_of(d)) parts.push_back(show(e.key) + ":" + show(e.value));
  std::ranges::sort(parts);
  if (is_map(d)) return "{" + skiff::join(parts, ",") + "}";
  for (const Data& item : items_of(d)) parts.push_back(show(item));
  return is_list(d) ? "[" + skiff::join(parts, ",") + "]" : type_name(d);
}

// What skiff makes of the expression, in the form of `expected`.
Value verdict_on(const Value& expected, const Value& context) {
  const std::string& text = expected["text"].as_string();
  const bool typed = expected["typed"].as_bool();
  Value out = Value::object({{"text", text}});
  if (typed) out.set("typed", true);
  const TypePtr self =
      typed ? type_of_schema(context["schema"], false) : plain_type(Type::Kind::dyn);
  const auto checked = cel::check(text, {{"self", self}});
  if (!checked) return out;
  out.set("type", checked->type->text());
  if (typed) out.set("estimate", std::to_string(checked->max_cost));
  // The program that the API server would run.
  const Program stored = Program::compile(text, {"self"}).value();
  const Program& program = stored.depends_on_types() ? checked->program : stored;
  Bindings bindings;
  bindings.documents["self"] = &context["self"];
  bindings.schema = typed ? &context["schema"] : nullptr;
  std::uint64_t budget = kExpressionBudget;
  const Evaluation run = evaluate_tree(program.root(), bindings, budget);
  if (run.result) out.set("value", show(*run.result));
  if (run.result && run.cost != 0) out.set("cost", static_cast<std::int64_t>(run.cost));
  return out;
}

}  // namespace

TEST_CASE("CEL agrees with cel-go") {
  const char* other = std::getenv("SKIFF_CEL_VERDICTS");  // NOLINT: before any thread
  std::ifstream file(other ? other : skiff::test::source_path("tests/unit/api/testdata/cel.jsonl"));
  std::string line;
  REQUIRE(std::getline(file, line));
  const Value context = parse_json(line).value();
  while (std::getline(file, line)) {
    const Value expected = parse_json(line).value();
    CHECK(to_json(verdict_on(expected, context)) == to_json(expected));
  }
}

}  // namespace skiff::api::cel::cel_upstream_test
