// The CEL parser, following cel-spec's grammar. Macros become dedicated AST nodes.
#include <algorithm>

#include "cel/lexer.hpp"
#include "cel/signatures.hpp"
#include "cel/syntax.hpp"
#include "skiff/api/version.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

constexpr std::size_t kMaxCodePoints = 100'000;
// Of nesting, and of chains such as a.b.c and 1 + 2 + 3, which are checked and evaluated by
// recursion.
constexpr int kMaxDepth = 250;

struct MacroShape {
  std::string_view name;
  Node::Macro macro;
  std::size_t variables;
  std::size_t bodies;
};
// range.name(variables..., bodies...)
constexpr MacroShape kMacros[] = {
    {"all", Node::Macro::all, 1, 1},
    {"all", Node::Macro::all, 2, 1},
    {"exists", Node::Macro::exists, 1, 1},
    {"exists", Node::Macro::exists, 2, 1},
    {"exists_one", Node::Macro::exists_one, 1, 1},
    {"exists_one", Node::Macro::exists_one, 2, 1},
    {"existsOne", Node::Macro::exists_one, 1, 1},
    {"existsOne", Node::Macro::exists_one, 2, 1},
    {"filter", Node::Macro::filter, 1, 1},
    {"map", Node::Macro::to_list, 1, 1},
    {"map", Node::Macro::to_list, 1, 2},
    {"transformList", Node::Macro::to_list, 2, 1},
    {"transformList", Node::Macro::to_list, 2, 2},
    {"transformMap", Node::Macro::to_map, 2, 1},
    {"transformMap", Node::Macro::to_map, 2, 2},
    {"transformMapEntry", Node::Macro::to_pairs, 2, 1},
    {"transformMapEntry", Node::Macro::to_pairs, 2, 2},
    {"sortBy", Node::Macro::sort_by, 1, 1},
    {"optMap", Node::Macro::opt_map, 1, 1},
    {"optFlatMap", Node::Macro::opt_flat_map, 1, 1},
    {"bind", Node::Macro::bind, 1, 2},
};

class Parser {
 public:
  Parser(std::string_view text, Tokens tokens)
      : text_(text), tokens_(std::move(tokens.all)), nonstandard_(std::move(tokens.nonstandard)) {
    tokens_.push_back(tokens_.back());  // looking one ahead is always safe
  }

  Result<Parsed> run() {
    SKIFF_TRY(NodePtr root, expression());
    if (current().type != Token::Type::end) return unexpected();
    return Parsed{std::move(root), std::move(nonstandard_)};
  }

 private:
  using Type = Node::Type;

  const Token& current() const { return tokens_[at_]; }
  bool is(std::string_view symbol) const {
    return current().type == Token::Type::symbol && current().text == symbol;
  }
  bool accept(std::string_view symbol) {
    if (!is(symbol)) return false;
    ++at_;
    return true;
  }
  Error error(std::size_t at, std::string_view reason) const { return error_at(text_, at, reason); }
  Error unexpected() const {
    const std::string what = current().type == Token::Type::end ? "<EOF>" : current().text;
    return error(current().at, "Syntax error: unexpected '" + what + "'");
  }
  void note_nonstandard(std::size_t at, std::string_view reason) {
    if (!nonstandard_) nonstandard_ = error(at, reason);
  }
  Result<void> expect(std::string_view symbol) {
    if (accept(symbol)) return {};
    return error(current().at, "Syntax error: expected '" + std::string(symbol) + "'");
  }
  Result<std::string> identifier() {
    if (current().type != Token::Type::name) return unexpected();
    if (is_keyword(current().text))
      note_nonstandard(current().at, "Syntax error: unexpected '" + current().text + "'");
    return tokens_[at_++].text;
  }

  static NodePtr make(Type type, std::size_t at, std::vector<NodePtr> children = {},
                      std::string text = "") {
    auto node = std::make_shared<Node>();
    node->type = type;
    node->text = std::move(text);
    node->at = at;
    for (NodePtr& child : children) add_child(*node, std::move(child));
    return node;
  }
  Result<void> check_height(const Node& node) const {
    if (node.height <= kMaxDepth + 1) return {};
    return error(node.at, "max recursion depth exceeded");
  }
  static void add_child(Node& node, NodePtr child) {
    node.height = std::max(node.height, child->height + 1);
    node.children.push_back(std::move(child));
  }

  Result<NodePtr> expression() {
    const ScopeExit leave([this] { --depth_; });
    if (++depth_ > kMaxDepth)
      return error(current().at, "expression recursion limit exceeded: 250");
    SKIFF_TRY(NodePtr condition, logical_or());
    const std::size_t at = current().at;
    if (!accept("?")) return condition;
    SKIFF_TRY(NodePtr if_true, logical_or());
    SKIFF_CHECK(expect(":"));
    SKIFF_TRY(NodePtr if_false, expression());
    return make(Type::conditional, at,
                {std::move(condition), std::move(if_true), std::move(if_false)});
  }

  Result<NodePtr> logical_or() { return logic("||", Type::logical_or); }

  // Builds a balanced tree, as cel-go does, so that any number of operands is allowed.
  Result<NodePtr> logic(std::string_view symbol, Type type) {
    std::vector<NodePtr> operands;
    std::vector<std::size_t> positions;  // of the operator after each operand
    do {
      SKIFF_TRY(NodePtr operand,
                type == Type::logical_or ? logic("&&", Type::logical_and) : binary(0));
      operands.push_back(std::move(operand));
      positions.push_back(current().at);
    } while (accept(symbol));
    return balanced(type, operands, positions);
  }

  static NodePtr balanced(Type type, std::span<const NodePtr> operands,
                          std::span<const std::size_t> positions) {
    if (operands.size() == 1) return operands.front();
    const std::size_t left = (operands.size() + 1) / 2;
    return make(type, positions[left - 1],
                {balanced(type, operands.first(left), positions),
                 balanced(type, operands.subspan(left), positions.subspan(left))});
  }

  // The operators of a level of precedence, the lowest first.
  static std::span<const std::string_view> operators(std::size_t level) {
    static constexpr std::string_view kRelations[] = {"==", "!=", "<=", ">=", "<", ">", "in"};
    static constexpr std::string_view kSums[] = {"+", "-"};
    static constexpr std::string_view kProducts[] = {"*", "/", "%"};
    if (level == 0) return kRelations;
    if (level == 1) return kSums;
    return kProducts;
  }

  Result<NodePtr> binary(std::size_t level) {
    if (level == 3) return unary();
    SKIFF_TRY(NodePtr left, binary(level + 1));
    for (;;) {
      SKIFF_CHECK(check_height(*left));
      const Token& t = current();
      const auto ops = operators(level);
      const bool is_operator = (t.type == Token::Type::symbol || t.text == "in") &&
                               std::find(ops.begin(), ops.end(), t.text) != ops.end();
      if (!is_operator) return left;
      ++at_;
      SKIFF_TRY(NodePtr right, binary(level + 1));
      left = make(Type::call, t.at, {std::move(left), std::move(right)}, t.text);
    }
  }

  bool at_negative_number() const {
    const Data& next = tokens_[at_ + 1].literal;
    return is("-") && (next.is<std::int64_t>() || next.is<double>());
  }

  // Two equal operators cancel each other, whatever their operand is.
  Result<NodePtr> unary() {
    std::vector<const Token*> pending;
    const bool repeats_minus = is("-") && !at_negative_number();
    while (is("!") || (is("-") && (!at_negative_number() || repeats_minus))) {
      if (is("-") && is_minimum_int(tokens_[at_ + 1])) {
        note_nonstandard(current().at, "Syntax error: invalid int literal");
        break;
      }
      const Token& t = tokens_[at_++];
      if (!pending.empty() && pending.back()->text == t.text) {
        pending.pop_back();
        continue;
      }
      pending.push_back(&t);
      if ((t.text == "-") != repeats_minus)
        note_nonstandard(t.at, "Syntax error: unexpected '" + t.text + "'");
    }
    SKIFF_TRY(NodePtr out, member());
    for (; !pending.empty(); pending.pop_back()) {
      SKIFF_CHECK(check_height(*out));
      out = make(Type::call, pending.back()->at, {std::move(out)}, pending.back()->text);
    }
    return out;
  }

  Result<NodePtr> member() {
    SKIFF_TRY(NodePtr left, primary());
    for (;;) {
      SKIFF_CHECK(check_height(*left));
      const std::size_t at = current().at;
      if (accept(".")) {
        const bool optional = accept("?");
        SKIFF_TRY(const std::string name, identifier());
        if (!optional && is("(")) {
          SKIFF_TRY(left, method(std::move(left), name));
          continue;
        }
        left = make(Type::select, at, {std::move(left)}, name);
        left->optional = optional;
      } else if (accept("[")) {
        const bool optional = accept("?");
        SKIFF_TRY(NodePtr index, expression());
        SKIFF_CHECK(expect("]"));
        left = make(Type::index, at, {std::move(left), std::move(index)});
        left->optional = optional;
      } else {
        return left;
      }
    }
  }

  Result<NodePtr> method(NodePtr receiver, const std::string& name) {
    const std::size_t at = current().at;
    SKIFF_TRY(std::vector<NodePtr> operands, arguments());
    for (const MacroShape& m : kMacros) {
      if (m.name != name || m.variables + m.bodies != operands.size()) continue;
      if (m.macro != Node::Macro::bind || qualified_name(*receiver) == "cel")
        return macro(m, at, std::move(receiver), operands);
    }
    const std::string qualified = qualified_name(*receiver) + "." + name;
    if (find_function(qualified, false, operands.size()))
      return make(Type::call, at, std::move(operands), qualified);
    operands.insert(operands.begin(), std::move(receiver));
    NodePtr node = make(Type::call, at, std::move(operands), name);
    node->method = true;
    return node;
  }

  Result<NodePtr> macro(const MacroShape& shape, std::size_t at, NodePtr range,
                        std::span<const NodePtr> operands) {
    NodePtr node = make(Type::macro, at, {}, std::string(shape.name));
    node->macro = shape.macro;
    if (shape.name == "existsOne" && shape.variables == 1)
      note_nonstandard(at, "existsOne needs two variables; with one, use exists_one");
    constexpr Releases kAllowsTwoVariables = Releases::since(33);
    if (shape.variables == 2 && !kAllowsTwoVariables.in_effect())
      note_nonstandard(at, fmt::format("undeclared reference to '{}' with two variables, which "
                                       "needs Kubernetes {}",
                                       shape.name, kAllowsTwoVariables.first.text()));
    for (const NodePtr& variable : operands.first(shape.variables)) {
      if (variable->type != Type::name)
        return error(variable->at, "argument must be a simple name");
      if (variable->text == "__result__")
        note_nonstandard(variable->at, "iteration variable overwrites accumulator variable");
      if (contains(node->names, variable->text))
        note_nonstandard(variable->at, "duplicate variable name: " + variable->text);
      node->names.push_back(variable->text);
    }
    if (shape.macro != Node::Macro::bind) add_child(*node, std::move(range));
    for (const NodePtr& body : operands.subspan(shape.variables)) add_child(*node, body);
    return node;
  }

  // Parses a list of expressions in parentheses.
  Result<std::vector<NodePtr>> arguments() {
    std::vector<NodePtr> out;
    for (++at_; !accept(")");) {
      if (!out.empty()) {
        SKIFF_CHECK(expect(","));
        if (is(")")) note_nonstandard(current().at, "Syntax error: unexpected ')'");
        if (accept(")")) break;
      }
      SKIFF_TRY(out.emplace_back(), expression());
    }
    return out;
  }

  Result<NodePtr> name() {
    const Token& t = current();
    if (t.text == "true" || t.text == "false" || t.text == "null") {
      ++at_;
      NodePtr node = make(Type::literal, t.at);
      if (t.text != "null") node->literal = Data(t.text == "true");
      return node;
    }
    SKIFF_CHECK(identifier());
    if (is_reserved_word(t.text)) note_nonstandard(t.at, "reserved identifier: " + t.text);
    if (const std::size_t brace = structure_brace(); brace != 0) return structure(t, brace);
    if (!is("(")) return make(Type::name, t.at, {}, t.text);
    const std::size_t at = current().at;
    SKIFF_TRY(std::vector<NodePtr> operands, arguments());
    if (t.text != "has" || operands.size() != 1)
      return make(Type::call, at, std::move(operands), t.text);
    const Node& field = *operands.front();
    constexpr std::string_view kInvalid = "invalid argument to has() macro";
    if (field.type != Type::select) return error(field.at, kInvalid);
    if (field.optional) note_nonstandard(field.at, kInvalid);
    return make(Type::has, at, field.children, field.text);
  }

  // Name{...} or a.b.Name{...}: returns the index of the brace, or 0 if no struct literal follows.
  std::size_t structure_brace() const {
    std::size_t i = at_;
    while (tokens_[i].type == Token::Type::symbol && tokens_[i].text == "." &&
           tokens_[i + 1].type == Token::Type::name) {
      i += 2;
    }
    return tokens_[i].type == Token::Type::symbol && tokens_[i].text == "{" ? i : 0;
  }

  Result<NodePtr> structure(const Token& first, std::size_t brace) {
    std::string type = first.text;
    for (; at_ < brace; ++at_) type += current().text;
    return elements(make(Type::structure, tokens_[at_++].at, {}, std::move(type)), "}");
  }

  // The lexer reads 9223372036854775808 as this value. It is valid only after a minus sign.
  static bool is_minimum_int(const Token& t) {
    const auto* number = t.literal.get<std::int64_t>();
    return number != nullptr && *number == INT64_MIN;
  }

  NodePtr literal() {
    NodePtr node = make(Type::literal, current().at);
    const bool negative = accept("-") && !is_minimum_int(current());
    node->literal = tokens_[at_++].literal;
    if (!negative) return node;
    const auto* whole = node->literal.get<std::int64_t>();
    node->literal = whole ? Data(-*whole) : Data(-*node->literal.get<double>());
    return node;
  }

  Result<NodePtr> primary() {
    const Token& t = current();
    if (is_minimum_int(t)) return error(t.at, "Syntax error: invalid int literal");
    if (t.type == Token::Type::literal || at_negative_number()) return literal();
    if (t.type == Token::Type::name) return name();
    if (accept(".")) {  // .name: resolved in the root scope
      if (current().type != Token::Type::name) return unexpected();
      if (is_keyword(current().text)) note_nonstandard(t.at, "Syntax error: unexpected '.'");
      return name();
    }
    if (accept("(")) {
      SKIFF_TRY(NodePtr inner, expression());
      SKIFF_CHECK(expect(")"));
      return inner;
    }
    if (accept("[")) return elements(make(Type::list, t.at), "]");
    if (accept("{")) return elements(make(Type::map, t.at), "}");
    return unexpected();
  }

  // Parses the elements of a list, map or struct literal into `node`, up to and including `end`.
  Result<NodePtr> elements(NodePtr node, std::string_view end) {
    while (!is(end) && !is(",")) {
      node->optional_elements.push_back(accept("?"));
      if (node->type != Type::list) {
        SKIFF_TRY(NodePtr key, node->type == Type::map ? expression() : field_name());
        SKIFF_CHECK(expect(":"));
        add_child(*node, std::move(key));
      }
      SKIFF_TRY(NodePtr value, expression());
      add_child(*node, std::move(value));
      if (!accept(",")) break;
    }
    if (node->children.empty()) accept(",");
    SKIFF_CHECK(expect(end));
    return node;
  }

  Result<NodePtr> field_name() {
    NodePtr key = make(Type::literal, current().at);
    SKIFF_TRY(std::string name, identifier());
    key->literal = Data(std::move(name));
    return key;
  }

  std::string_view text_;
  std::vector<Token> tokens_;
  std::optional<Error> nonstandard_;
  std::size_t at_ = 0;
  int depth_ = 0;  // of the recursion, which the input controls
};

}  // namespace

std::string qualified_name(const Node& node) {
  constexpr int kMaxParts = 16;  // keeps the check of a long chain linear
  if (node.type == Node::Type::name) return node.text;
  if (node.type != Node::Type::select || node.optional || node.height > kMaxParts) return {};
  const std::string left = qualified_name(*node.children[0]);
  return left.empty() ? left : left + "." + node.text;
}

Result<Parsed> parse(std::string_view text) {
  if (character_count(text) > kMaxCodePoints)
    return bad_request("the expression is longer than 100,000 characters");
  SKIFF_TRY(Tokens tokens, tokenize(text));
  return Parser(text, std::move(tokens)).run();
}

}  // namespace skiff::api::cel
