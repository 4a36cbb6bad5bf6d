// Compiles CEL expressions: stored ones for evaluation, and new ones with all of upstream's checks.
#include "cel/check.hpp"
#include "cel/formatting.hpp"
#include "cel/lexer.hpp"
#include "skiff/api/regex.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::api::cel {
namespace {

constexpr std::size_t kSmallRegexWork = 20'000;

bool is_literal(const NodePtr& node) { return node->type == Node::Type::literal; }

Result<void> check_homogeneous(std::string_view text, const Node& n, const Analysis& analysis) {
  const std::size_t width = n.type == Node::Type::list ? 1 : 2;
  std::string first[2];
  for (std::size_t i = 0; i < n.children.size(); ++i) {
    const bool optional = i % width == width - 1 && n.optional_elements[i / width];
    const TypePtr& type = analysis.type_of(*n.children[i]);
    const std::string name = (optional ? type->inner.front() : type)->text();
    if (i < width) first[i] = name;
    if (name != first[i % width])
      return error_at(text, n.children[i]->at,
                      "expected type '" + first[i % width] + "' but found '" + name + "'");
  }
  return {};
}

// Whether the clause `verb` can show `argument`, and the parts of a list or map literal.
bool is_formattable(char verb, const Node& argument, const Analysis& analysis) {
  if (!formats_kind(verb, analysis.type_of(argument)->kind)) return false;
  const bool has_parts = argument.type == Node::Type::list || argument.type == Node::Type::map;
  return !has_parts || std::ranges::all_of(argument.children, [&](const NodePtr& part) {
    return is_formattable(verb, *part, analysis);
  });
}

Result<void> check_format(std::string_view text, const Node& n, const Analysis& analysis) {
  if (!is_literal(n.children[0]) || n.children[1]->type != Node::Type::list) return {};
  const auto format = parse_format(*n.children[0]->literal.get<std::string>());
  if (!format) return error_at(text, n.at, format.error().message);
  const auto& arguments = n.children[1]->children;
  if (arguments.size() != format->clauses.size())
    return error_at(text, n.at,
                    fmt::format("wrong number of arguments to string.format (expected {}, got {})",
                                format->clauses.size(), arguments.size()));
  for (std::size_t i = 0; i < arguments.size(); ++i) {
    const char verb = format->clauses[i].verb;
    if (!is_formattable(verb, *arguments[i], analysis))
      return error_at(text, arguments[i]->at,
                      clause_error(verb, analysis.type_of(*arguments[i])->text()).message);
  }
  return {};
}

// Anywhere within a call of format(), the elements of a literal may have different types.
Result<void> validate_tree(std::string_view text, const Node& n, const Analysis& analysis,
                           bool in_format) {
  const bool is_format = n.type == Node::Type::call && n.text == "format";
  if (is_format) SKIFF_CHECK(check_format(text, n, analysis));
  if (!in_format && (n.type == Node::Type::list || n.type == Node::Type::map))
    SKIFF_CHECK(check_homogeneous(text, n, analysis));
  for (const NodePtr& child : n.children)
    SKIFF_CHECK(validate_tree(text, *child, analysis, in_format || is_format));
  return {};
}

bool is_conversion(const Node& n) {
  constexpr std::string_view kNames[] = {"bool", "bytes",  "double",    "duration", "dyn",
                                         "int",  "string", "timestamp", "type",     "uint"};
  return n.type == Node::Type::call && std::ranges::count(kNames, n.text) > 0;
}

class ConstantFolder {
 public:
  explicit ConstantFolder(std::string_view text) : text_(text) {}

  void fold(Node& n) {
    for (const NodePtr& child : n.children) fold(*child);
    if (n.type == Node::Type::call && n.text == "in") return fold_membership(n);
    const bool has_constant_index = n.type == Node::Type::index && is_literal(n.children[1]);
    if (outcome && has_constant_index && !is_index(n.children[1]->literal))
      outcome = error_at(text_, n.at, "invalid index of type " + type_name(n.children[1]->literal));
    const bool is_aggregate = n.type == Node::Type::list || n.type == Node::Type::map;
    if (!(is_aggregate || is_conversion(n)) || !std::ranges::all_of(n.children, is_literal)) return;
    Result<Data> value = evaluate_tree(n, {}, budget_).result;
    if (value) return replace(n, std::move(*value));
    if (outcome && !is_aggregate && value.error().code != Code::too_large)
      outcome = error_at(text_, n.children[0]->at,
                         fmt::format("invalid {} argument: {}", n.text, value.error().message));
  }

  Result<void> outcome;

 private:
  static void replace(Node& n, Data value) {
    n.type = Node::Type::literal;
    n.literal = std::move(value);
    n.children.clear();
  }

  // cel-go looks a value up in a constant list of scalars for nothing.
  static void fold_membership(Node& n) {
    const auto* list = is_literal(n.children[1]) ? n.children[1]->literal.get<List>() : nullptr;
    if (!list || n.ambiguous) return;
    if (list->items->empty()) return replace(n, Data(false));
    if (std::ranges::all_of(*list->items, is_index)) n.cost = Cost::free;
  }

  static constexpr std::uint64_t kMinBudget = 1000, kBudgetPerByte = 20;
  std::string_view text_;
  std::uint64_t budget_ = kMinBudget + kBudgetPerByte * text_.size();
};

}  // namespace

Result<void> validate_literals(std::string_view text, const Node& root, const Analysis& analysis) {
  return validate_tree(text, root, analysis, false);
}

Result<void> fold_constants(std::string_view text, Node& root) {
  ConstantFolder folder(text);
  folder.fold(root);
  return folder.outcome;
}

Result<void> validate_patterns(std::string_view text, const Node& root) {
  for (const NodePtr& child : root.children) SKIFF_CHECK(validate_patterns(text, *child));
  if (root.type != Node::Type::call || (root.cost != Cost::match && root.cost != Cost::search))
    return {};
  // In matches(text, pattern), cel-go takes the text for a pattern, too.
  for (const NodePtr& argument : std::span(root.children).subspan(root.method ? 1 : 0)) {
    const auto* pattern = is_literal(argument) ? argument->literal.get<std::string>() : nullptr;
    if (!pattern) continue;
    StepLimit::check_time();
    LoopAllowance::charge(is_small_regex(*pattern) ? kSmallRegexWork : SIZE_MAX);
    if (!check_regex(*pattern, RegexUse::expression).valid)
      return error_at(text, argument->at, "invalid " + root.text + " argument");
  }
  return {};
}

Program::Program(std::string_view text, std::shared_ptr<const Node> root, Analysis analysis)
    : text_(text),
      root_(std::move(root)),
      used_(std::move(analysis.used)),
      depends_on_types_(analysis.depends_on_types) {}

Result<Program> Program::compile(std::string_view text, const std::set<std::string>& variables) {
  SKIFF_TRY(Parsed parsed, parse(text));
  Variables untyped;
  for (const std::string& name : variables) untyped.emplace(name, plain_type(Type::Kind::dyn));
  Analysis analysis = infer_types(text, *parsed.root, untyped, std::nullopt);
  if (analysis.undeclared) return *analysis.undeclared;
  (void)fold_constants(text, *parsed.root);  // what is left fails when it is evaluated
  return Program(text, std::move(parsed.root), std::move(analysis));
}

Result<Checked> check(std::string_view text, const Variables& variables, Extension extension) {
  constexpr std::size_t kWorkPerByte = 100;
  LoopAllowance::charge(clamp_product(kWorkPerByte, text.size()));
  SKIFF_TRY(Parsed parsed, parse(text));
  if (parsed.nonstandard) return *parsed.nonstandard;
  Node& root = *parsed.root;
  Analysis analysis = infer_types(text, root, variables, extension);
  if (analysis.error) return *analysis.error;
  SKIFF_CHECK(validate_literals(text, root, analysis));
  TypePtr type = analysis.type_of(root);
  const std::uint64_t max_cost = estimate_cost(root, analysis, variables);
  SKIFF_CHECK(fold_constants(text, root));
  SKIFF_CHECK(validate_patterns(text, root));
  return Checked{std::move(type), max_cost, Program(text, parsed.root, std::move(analysis))};
}

Result<void> expect_result(const Checked& checked, const Type& expected) {
  const std::string wanted = expected.text(), actual = checked.type->text();
  if (actual == wanted) return {};
  return bad_request("must evaluate to " + wanted + " but got " + actual);
}

bool Program::uses(std::string_view variable) const { return used_.contains(variable); }

}  // namespace skiff::api::cel
