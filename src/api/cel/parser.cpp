// The CEL parser, following cel-spec's grammar. Macros become dedicated AST nodes.
#include <algorithm>

#include "cel/functions.hpp"
#include "cel/lexer.hpp"
#include "cel/syntax.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::api::cel {
namespace {

constexpr int kMaxDepth = 64;
// Chains such as a.b.c and 1 + 2 + 3 are parsed in a loop, but checked and evaluated by recursion.
constexpr int kMaxHeight = 250;

struct MacroShape {
  std::string_view name;
  std::size_t variables;
  std::size_t bodies;
};
// range.name(variables..., bodies...)
constexpr MacroShape kMacros[] = {
    {"all", 1, 1},
    {"all", 2, 1},
    {"exists", 1, 1},
    {"exists", 2, 1},
    {"exists_one", 1, 1},
    {"existsOne", 1, 1},
    {"existsOne", 2, 1},
    {"filter", 1, 1},
    {"map", 1, 1},
    {"map", 1, 2},
    {"transformList", 2, 1},
    {"transformList", 2, 2},
    {"transformMap", 2, 1},
    {"transformMap", 2, 2},
    {"transformMapEntry", 2, 1},
    {"transformMapEntry", 2, 2},
    {"sortBy", 1, 1},
    {"optMap", 1, 1},
    {"optFlatMap", 1, 1},
};

class Parser {
 public:
  Parser(std::string_view text, std::vector<Token> tokens, const std::set<std::string>& variables,
         std::set<std::string, std::less<>>& used)
      : text_(text), tokens_(std::move(tokens)), variables_(variables), used_(used) {}

  Result<NodePtr> run() {
    SKIFF_TRY(NodePtr root, expression());
    if (current().type != Token::Type::end) return unexpected();
    return root;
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
  Result<void> expect(std::string_view symbol) {
    if (accept(symbol)) return {};
    return error(current().at, "Syntax error: expected '" + std::string(symbol) + "'");
  }
  Result<std::string> identifier() {
    if (current().type != Token::Type::name) return unexpected();
    return tokens_[at_++].text;
  }

  static std::shared_ptr<Node> make(Type type, std::size_t at, std::vector<NodePtr> children = {},
                                    std::string text = "") {
    auto node = std::make_shared<Node>();
    node->type = type;
    node->text = std::move(text);
    node->at = at;
    for (NodePtr& child : children) add_child(*node, std::move(child));
    return node;
  }
  Result<void> check_height(const Node& node) const {
    if (node.height <= kMaxHeight) return {};
    return error(node.at, "max recursion depth exceeded");
  }
  static void add_child(Node& node, NodePtr child) {
    node.height = std::max(node.height, child->height + 1);
    node.children.push_back(std::move(child));
  }
  static NodePtr operation(std::string name, std::size_t at, std::vector<NodePtr> children) {
    return make(Type::call, at, std::move(children), std::move(name));
  }

  Result<NodePtr> expression() {
    const ScopeExit leave([this] { --depth_; });
    if (++depth_ > kMaxDepth) return error(current().at, "expression recursion limit exceeded: 64");
    SKIFF_TRY(NodePtr condition, logical_or());
    const std::size_t at = current().at;
    if (!accept("?")) return condition;
    SKIFF_TRY(NodePtr if_true, logical_or());
    SKIFF_CHECK(expect(":"));
    SKIFF_TRY(NodePtr if_false, expression());
    return NodePtr(make(Type::conditional, at,
                        {std::move(condition), std::move(if_true), std::move(if_false)}));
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
      const std::string name = t.text;
      const std::size_t at = t.at;
      ++at_;
      SKIFF_TRY(NodePtr right, binary(level + 1));
      left = operation(name, at, {std::move(left), std::move(right)});
    }
  }

  Result<NodePtr> unary() {
    const ScopeExit leave([this] { --depth_; });
    if (++depth_ > kMaxDepth) return error(current().at, "expression recursion limit exceeded: 64");
    const std::size_t at = current().at;
    if (accept("!")) {
      SKIFF_TRY(NodePtr inner, unary());
      return operation("!", at, {std::move(inner)});
    }
    if (accept("-")) {
      if (is_minimum_int(current())) return literal();
      SKIFF_TRY(NodePtr inner, unary());
      return operation("-", at, {std::move(inner)});
    }
    return member();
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
          SKIFF_TRY(left, method(std::move(left), name, at));
          continue;
        }
        auto node = make(Type::select, at, {std::move(left)}, name);
        node->optional = optional;
        left = std::move(node);
      } else if (accept("[")) {
        const bool optional = accept("?");
        SKIFF_TRY(NodePtr index, expression());
        SKIFF_CHECK(expect("]"));
        auto node = make(Type::index, at, {std::move(left), std::move(index)});
        node->optional = optional;
        left = std::move(node);
      } else {
        return left;
      }
    }
  }

  // Returns "a.b.c" if `node` is a plain qualified name, as in math.greatest(x).
  static std::string path_of(const Node& node) {
    if (node.type == Type::name) return node.text;
    if (node.type != Type::select || node.optional) return {};
    const std::string left = path_of(*node.children[0]);
    return left.empty() ? left : left + "." + node.text;
  }

  static bool is_library(std::string_view name) {
    static constexpr std::string_view kNames[] = {
        "cel", "math", "sets", "lists", "strings", "optional", "format", "ip", "jsonpatch"};
    return std::find(std::begin(kNames), std::end(kNames), name) != std::end(kNames);
  }

  Result<NodePtr> method(NodePtr receiver, const std::string& name, std::size_t at) {
    ++at_;  // (
    const std::string library = path_of(*receiver);
    if (library == "cel" && name == "bind") return bind(at);
    if (!(is_library(library) && !is_bound(library))) {
      SKIFF_TRY(NodePtr macro, macro_call(receiver, name, at));
      if (macro) return macro;
    }
    SKIFF_TRY(std::vector<NodePtr> arguments, list(")"));
    if (is_library(library) && !is_bound(library)) return call(library + "." + name, at, arguments);
    if (!find_function(name, true, arguments.size())) return undeclared_reference(name, at);
    arguments.insert(arguments.begin(), std::move(receiver));
    auto node = make(Type::call, at, std::move(arguments), name);
    node->method = true;
    return NodePtr(std::move(node));
  }

  Error undeclared_reference(const std::string& name, std::size_t at) const {
    return error(at, "undeclared reference to '" + name + "' (in container '')");
  }

  Result<NodePtr> call(const std::string& name, std::size_t at, std::vector<NodePtr> arguments) {
    if (!find_function(name, false, arguments.size())) return undeclared_reference(name, at);
    return operation(name, at, std::move(arguments));
  }

  Result<NodePtr> bind(std::size_t at) {
    SKIFF_TRY(const std::string name, identifier());
    SKIFF_CHECK(expect(","));
    SKIFF_TRY(NodePtr value, expression());
    SKIFF_CHECK(expect(","));
    bound_.push_back(name);
    auto body = expression();
    bound_.pop_back();
    if (!body) return body;
    SKIFF_CHECK(expect(")"));
    auto node = make(Type::bind, at, {std::move(value), std::move(*body)});
    node->names = {name};
    return NodePtr(std::move(node));
  }

  // Returns null if this is not a macro. Called after the opening parenthesis.
  Result<NodePtr> macro_call(const NodePtr& range, const std::string& name, std::size_t at) {
    std::vector<std::string> names;
    std::size_t ahead = at_;
    while (tokens_[ahead].type == Token::Type::name &&
           tokens_[ahead + 1].type == Token::Type::symbol && tokens_[ahead + 1].text == "," &&
           names.size() < 2) {
      names.push_back(tokens_[ahead].text);
      ahead += 2;
    }
    const auto known = [&](std::size_t variables, std::size_t bodies) {
      return std::any_of(std::begin(kMacros), std::end(kMacros), [&](const MacroShape& m) {
        return m.name == name && m.variables == variables && m.bodies == bodies;
      });
    };
    const bool is_macro_name = std::any_of(std::begin(kMacros), std::end(kMacros),
                                           [&](const MacroShape& m) { return m.name == name; });
    if (!is_macro_name || names.empty()) return NodePtr();
    // `x.map(a, b, c)` may have one variable and two bodies, or two and one: kMacros decides.
    const std::size_t arguments = count_arguments();
    while (!names.empty() && !known(names.size(), arguments - names.size())) names.pop_back();
    if (names.empty()) return NodePtr();
    at_ += 2 * names.size();
    bound_.insert(bound_.end(), names.begin(), names.end());
    auto bodies = list(")");
    bound_.resize(bound_.size() - names.size());
    if (!bodies) return bodies.error();
    if (bodies->size() != arguments - names.size()) return error(at, "unexpected trailing comma");
    bodies->insert(bodies->begin(), range);
    auto node = make(Type::macro, at, std::move(*bodies), name);
    node->names = std::move(names);
    return NodePtr(std::move(node));
  }

  // How many arguments follow up to the closing parenthesis.
  std::size_t count_arguments() const {
    std::size_t count = 1;
    int open = 0;
    for (std::size_t i = at_; tokens_[i].type != Token::Type::end; ++i) {
      if (tokens_[i].type != Token::Type::symbol) continue;
      const std::string& s = tokens_[i].text;
      if (s == "(" || s == "[" || s == "{") ++open;
      if (s == ")" || s == "]" || s == "}") {
        if (open-- == 0) return count;
      }
      if (s == "," && open == 0) ++count;
    }
    return count;
  }

  // Parses expressions up to and including `end`.
  Result<std::vector<NodePtr>> list(std::string_view end) {
    std::vector<NodePtr> out;
    while (!accept(end)) {
      if (!out.empty()) {
        SKIFF_CHECK(expect(","));
        if (accept(end)) return out;
      }
      SKIFF_TRY(NodePtr item, expression());
      out.push_back(std::move(item));
    }
    return out;
  }

  bool is_bound(std::string_view name) const {
    return std::find(bound_.begin(), bound_.end(), name) != bound_.end();
  }

  Result<NodePtr> name() {
    const Token t = current();
    ++at_;
    if (t.text == "true" || t.text == "false" || t.text == "null") {
      auto node = make(Type::literal, t.at);
      if (t.text != "null") node->literal = Data(t.text == "true");
      return NodePtr(std::move(node));
    }
    if (accept("(")) {
      if (t.text == "has") return has(t.at);
      SKIFF_TRY(std::vector<NodePtr> arguments, list(")"));
      return call(t.text, t.at, std::move(arguments));
    }
    if (std::size_t after = structure_brace(); after != 0) return structure(t, after);
    if (!is_bound(t.text)) {
      if (variables_.contains(t.text)) {
        used_.insert(t.text);
      } else if (!is_library(t.text) && !is_type(t.text)) {
        return undeclared_reference(t.text, t.at);
      }
    }
    return NodePtr(make(Type::name, t.at, {}, t.text));
  }

  static bool is_type(std::string_view name) {
    static constexpr std::string_view kTypes[] = {"bool",  "int",  "uint", "double",    "string",
                                                  "bytes", "list", "map",  "null_type", "type"};
    return std::find(std::begin(kTypes), std::end(kTypes), name) != std::end(kTypes);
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
    ++at_;
    return elements(make(Type::structure, first.at, {}, std::move(type)), "}");
  }

  Result<NodePtr> has(std::size_t at) {
    SKIFF_TRY(NodePtr field, expression());
    SKIFF_CHECK(expect(")"));
    if (field->type != Type::select) return error(at, "invalid argument to has() macro");
    return NodePtr(make(Type::has, at, field->children, field->text));
  }

  // The lexer reads 9223372036854775808 as this value. It is valid only after a minus sign.
  static bool is_minimum_int(const Token& t) {
    const auto* number = t.literal.get<std::int64_t>();
    return t.type == Token::Type::literal && number != nullptr && *number == INT64_MIN;
  }

  NodePtr literal() {
    auto node = make(Type::literal, current().at);
    node->literal = current().literal;
    ++at_;
    return node;
  }

  Result<NodePtr> primary() {
    const Token& t = current();
    if (is_minimum_int(t)) return error(t.at, "Syntax error: invalid int literal");
    if (t.type == Token::Type::literal) return literal();
    if (t.type == Token::Type::name) return name();
    const std::size_t at = t.at;
    if (accept(".")) {  // .name: resolved in the root scope
      if (current().type != Token::Type::name) return unexpected();
      return name();
    }
    if (accept("(")) {
      SKIFF_TRY(NodePtr inner, expression());
      SKIFF_CHECK(expect(")"));
      return inner;
    }
    if (accept("[")) return elements(make(Type::list, at), "]");
    if (accept("{")) return elements(make(Type::map, at), "}");
    return unexpected();
  }

  // Parses the elements of a list, map or struct literal into `node`, up to and including `end`.
  Result<NodePtr> elements(std::shared_ptr<Node> node, std::string_view end) {
    while (!accept(end)) {
      if (!node->children.empty()) {
        SKIFF_CHECK(expect(","));
        if (accept(end)) break;
      }
      node->optional_elements.push_back(accept("?"));
      if (node->type != Type::list) {
        SKIFF_TRY(NodePtr key, node->type == Type::map ? expression() : field_name());
        SKIFF_CHECK(expect(":"));
        add_child(*node, std::move(key));
      }
      SKIFF_TRY(NodePtr value, expression());
      add_child(*node, std::move(value));
    }
    return NodePtr(std::move(node));
  }

  Result<NodePtr> field_name() {
    auto key = make(Type::literal, current().at);
    SKIFF_TRY(std::string name, identifier());
    key->literal = Data(std::move(name));
    return NodePtr(std::move(key));
  }

  std::string_view text_;
  std::vector<Token> tokens_;
  const std::set<std::string>& variables_;
  std::set<std::string, std::less<>>& used_;
  std::size_t at_ = 0;
  int depth_ = 0;                   // of the recursion, which the input controls
  std::vector<std::string> bound_;  // variables of the enclosing macros
};

}  // namespace

Result<NodePtr> parse(std::string_view text, const std::set<std::string>& variables,
                      std::set<std::string, std::less<>>& used) {
  SKIFF_TRY(std::vector<Token> tokens, tokenize(text));
  tokens.push_back(tokens.back());  // looking one ahead is always safe
  return Parser(text, std::move(tokens), variables, used).run();
}

}  // namespace skiff::api::cel
