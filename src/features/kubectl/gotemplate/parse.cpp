// A recursive descent parser for Go templates.
#include <algorithm>
#include <charconv>

#include "gotemplate/syntax.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl::gotemplate {
namespace {

using api::Value;

constexpr std::string_view kBlanks = " \t\r\n";
constexpr int kMaxNesting = 200;

bool is_blank(char c) { return kBlanks.find(c) != std::string_view::npos; }
bool is_name_part(char c) {
  return c == '_' || (c & 0x80) != 0 || std::isalnum(static_cast<unsigned char>(c)) != 0;
}

// Parses all of `text` as an integer in `base`.
std::optional<std::int64_t> parse_in_base(std::string_view text, int base) {
  std::int64_t value = 0;
  const auto [end, error] = std::from_chars(text.begin(), text.end(), value, base);
  if (error != std::errc() || end != text.end() || value < 0) return std::nullopt;
  return value;
}

std::optional<Value> parse_number(std::string text) {
  std::erase(text, '_');
  const int sign = text.starts_with('-') ? -1 : 1;
  if (text.starts_with('-') || text.starts_with('+')) text.erase(0, 1);
  const std::string prefix = lower(text.substr(0, 2));
  const int base = prefix == "0x" ? 16 : prefix == "0o" ? 8 : prefix == "0b" ? 2 : 0;
  if (base != 0 || text.find_first_of(".eE") == std::string::npos) {
    const auto value = base != 0 ? parse_in_base(text.substr(2), base)
                                 : parse_in_base(text, text.starts_with('0') ? 8 : 10);
    return value ? std::optional(Value(sign * *value)) : std::nullopt;
  }
  double value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc() || *end != '\0') return std::nullopt;
  return Value(sign * value);
}

class Parser {
 public:
  explicit Parser(std::string_view text) : text_(text), rest_(text) {}

  Result<Templates> run() {
    SKIFF_TRY(Block main, block());
    if (!main.end.empty()) return error("unexpected {{" + main.end + "}}");
    templates_.try_emplace(kMainTemplate, std::move(main.nodes));
    return std::move(templates_);
  }

 private:
  struct Block {
    std::vector<Node> nodes;
    std::string end;  // "else" or "end", whose action is still open; "" at the end of the text
  };

  Error error(const std::string& what) const {
    const auto line = 1 + std::count(text_.begin(), text_.end() - rest_.size(), '\n');
    return bad_request(fmt::format("template: {}:{}: {}", kMainTemplate, line, what));
  }
  Error unexpected() const {
    if (rest_.empty()) return error("unclosed action");
    return error(fmt::format("unexpected \"{}\"", rest_.substr(0, 10)));
  }

  char peek(std::size_t offset = 0) const { return offset < rest_.size() ? rest_[offset] : '\0'; }
  bool take(std::string_view prefix) {
    if (!rest_.starts_with(prefix)) return false;
    rest_.remove_prefix(prefix.size());
    return true;
  }
  void skip_blanks() {
    while (is_blank(peek())) rest_.remove_prefix(1);
  }
  std::string name() {
    const std::string out(rest_.begin(), std::ranges::find_if_not(rest_, is_name_part));
    rest_.remove_prefix(out.size());
    return out;
  }
  bool keyword(std::string_view word) {
    skip_blanks();
    return !is_name_part(peek(word.size())) && take(word);
  }
  bool at_close() const { return rest_.starts_with("}}") || rest_.starts_with("-}}"); }
  Result<void> close() {
    skip_blanks();
    if (at_close() && is_blank(*(rest_.data() - 1)) && take("-}}")) {
      skip_blanks();
    } else if (!take("}}")) {
      return unexpected();
    }
    return {};
  }

  // Reads up to and including "{{". False at the end of the text.
  bool text(std::vector<Node>& nodes) {
    std::string_view plain = rest_.substr(0, rest_.find("{{"));
    rest_.remove_prefix(plain.size());
    const bool opened = take("{{");
    if (opened && is_blank(peek(1)) && take("-")) {
      plain = plain.substr(0, plain.find_last_not_of(kBlanks) + 1);
    }
    if (!plain.empty()) nodes.emplace_back().text = plain;
    return opened;
  }

  Result<Block> block() {
    Block out;
    while (text(out.nodes)) {
      skip_blanks();
      if (take("/*")) {
        const std::size_t end = rest_.find("*/");
        if (end == std::string_view::npos) return error("unclosed comment");
        rest_.remove_prefix(end + 2);
        SKIFF_CHECK(close());
        continue;
      }
      out.end = keyword("end") ? "end" : keyword("else") ? "else" : "";
      if (!out.end.empty()) break;
      SKIFF_TRY(Node node, action());
      out.nodes.push_back(std::move(node));
    }
    return out;
  }

  Result<std::vector<Node>> block_until_end() {
    SKIFF_TRY(Block body, block());
    if (body.end != "end") return error(body.end.empty() ? "unexpected EOF" : "unexpected else");
    SKIFF_CHECK(close());
    return std::move(body.nodes);
  }

  Result<Node> action() {
    if (keyword("if")) return control(Node::Kind::if_);
    if (keyword("with")) return control(Node::Kind::with);
    if (keyword("range")) return control(Node::Kind::range);
    if (keyword("define")) return template_action(true, false);
    if (keyword("template")) return template_action(false, true);
    if (keyword("block")) return template_action(true, true);
    Node node;
    node.kind = keyword("break")      ? Node::Kind::break_
                : keyword("continue") ? Node::Kind::continue_
                                      : Node::Kind::action;
    if (node.kind == Node::Kind::action) {
      SKIFF_TRY(node.pipeline, pipeline(1));
    } else if (loops_ == 0) {
      return error("{{break}} or {{continue}} outside {{range}}");
    }
    SKIFF_CHECK(close());
    return node;
  }

  Result<Node> control(Node::Kind kind) {
    if (++depth_ > kMaxNesting) return error("actions are nested too deeply");
    const std::size_t outer_variables = variables_.size();
    const int is_loop = kind == Node::Kind::range ? 1 : 0;
    Node node;
    node.kind = kind;
    SKIFF_TRY(node.pipeline, pipeline(1 + is_loop));
    SKIFF_CHECK(close());
    loops_ += is_loop;
    SKIFF_TRY(Block body, block());
    loops_ -= is_loop;
    node.body = std::move(body.nodes);
    if (body.end.empty()) return error("unexpected EOF");
    if (body.end == "else" && is_loop == 0 && keyword(kind == Node::Kind::if_ ? "if" : "with")) {
      SKIFF_TRY(node.else_body.emplace_back(), control(kind));
    } else {
      SKIFF_CHECK(close());
      if (body.end == "else") {
        SKIFF_TRY(node.else_body, block_until_end());
      }
    }
    variables_.resize(outer_variables);
    --depth_;
    return node;
  }

  // {{define}} defines a template, {{template}} calls one, and {{block}} does both.
  Result<Node> template_action(bool defines, bool calls) {
    skip_blanks();
    if ((peek() != '"' && peek() != '`') || (!calls && depth_ > 0)) return unexpected();
    SKIFF_TRY(const std::string template_name, quoted());
    Node node;
    skip_blanks();
    if (calls) {
      node.kind = Node::Kind::call;
      node.text = template_name;
    }
    if (calls && !at_close()) {
      SKIFF_TRY(node.pipeline, pipeline(1));
    }
    SKIFF_CHECK(close());
    if (!defines) return node;
    if (++depth_ > kMaxNesting) return error("actions are nested too deeply");
    auto outer_variables = std::exchange(variables_, {"$"});
    const int outer_loops = std::exchange(loops_, 0);
    SKIFF_TRY(auto body, block_until_end());
    if (!templates_.try_emplace(template_name, std::move(body)).second) {
      return error("multiple definition of template \"" + template_name + "\"");
    }
    variables_ = std::move(outer_variables);
    loops_ = outer_loops;
    --depth_;
    return node;
  }

  // "$a :=", "$a =" or "$a, $b :=". Consumes nothing if there is none.
  void declaration(Pipeline& out, int max_variables) {
    const std::string_view start = rest_;
    do {
      skip_blanks();
      if (!take("$")) break;
      out.variables.push_back("$" + name());
      skip_blanks();
      out.assigns = take("=");
      if (out.assigns || take(":=")) return;
    } while (std::ssize(out.variables) < max_variables && take(","));
    out.variables.clear();
    rest_ = start;
  }

  Result<Pipeline> pipeline(int max_variables) {
    if (++depth_ > kMaxNesting) return error("expressions are nested too deeply");
    Pipeline out;
    declaration(out, max_variables);
    do {
      Command& command = out.commands.emplace_back();
      for (skip_blanks(); !at_close() && peek() != '|' && peek() != ')'; skip_blanks()) {
        SKIFF_TRY(command.emplace_back(), operand());
        if (!is_blank(peek()) && peek() != '|' && peek() != ')' && !at_close()) return unexpected();
      }
      if (command.empty()) return error("missing value for command");
    } while (take("|"));
    variables_.insert(variables_.end(), out.variables.begin(), out.variables.end());
    --depth_;
    return out;
  }

  Result<Operand> operand() {
    Operand out;
    if (take("(")) {
      out.kind = Operand::Kind::pipeline;
      SKIFF_TRY(out.pipeline, pipeline(1));
      if (!take(")")) return error("unclosed left paren");
    } else if (take("$")) {
      out.kind = Operand::Kind::variable;
      out.name = "$" + name();
      if (std::ranges::count(variables_, out.name) == 0) {
        return error("undefined variable \"" + out.name + "\"");
      }
    } else if (peek() == '.' && !is_digit(peek(1))) {
      if (!is_name_part(peek(1))) take(".");
    } else {
      return constant_or_function();
    }
    while (peek() == '.' && is_name_part(peek(1)) && !is_digit(peek(1)) && take(".")) {
      out.fields.push_back(name());
    }
    return out;
  }

  // A constant or the name of a function.
  Result<Operand> constant_or_function() {
    Operand out;
    out.kind = Operand::Kind::constant;
    const char first = peek();
    if (first == '"' || first == '`' || first == '\'') {
      SKIFF_TRY(const std::string text, quoted());
      if (first == '\'' && text.size() != 1) return error("unsupported character constant");
      out.constant = datum(first == '\'' ? Value(int{text[0]} & 0xFF) : Value(text));
    } else if (is_digit(first) || first == '.' || first == '-' || first == '+') {
      const std::string text(rest_.substr(0, rest_.find_first_of(" \t\r\n|)}")));
      const auto number = parse_number(text);
      if (!number) return error("bad number syntax: \"" + text + "\"");
      rest_.remove_prefix(text.size());
      out.constant = datum(*number);
    } else if (out.name = name(); out.name.empty()) {
      return unexpected();
    } else if (out.name == "true" || out.name == "false" || out.name == "nil") {
      out.constant = datum(out.name == "nil" ? Value() : Value(out.name == "true"));
    } else if (is_function(out.name)) {
      out.kind = Operand::Kind::function;
    } else {
      return error("function \"" + out.name + "\" not defined");
    }
    return out;
  }

  Result<std::string> quoted() {
    const std::string_view quote = rest_.substr(0, 1);
    take(quote);
    std::string out;
    while (!take(quote)) {
      if (rest_.empty() || (quote != "`" && peek() == '\n')) {
        return error("unterminated quoted string");
      }
      if (quote != "`" && take("\\")) {
        SKIFF_TRY(const std::string text, escape());
        out += text;
      } else {
        out += peek();
        rest_.remove_prefix(1);
      }
    }
    return out;
  }

  Result<std::string> escape() {
    constexpr std::string_view kLetters = "abfnrtv\\'\"";
    if (const std::size_t at = kLetters.find(peek()); at != std::string_view::npos) {
      rest_.remove_prefix(1);
      return std::string(1, "\a\b\f\n\r\t\v\\'\""[at]);
    }
    const std::size_t digits = take("x") ? 2 : take("u") ? 4 : take("U") ? 8 : 3;
    const auto code = parse_in_base(rest_.substr(0, digits), digits == 3 ? 8 : 16);
    if (!code || rest_.size() < digits) return error("invalid escape sequence");
    rest_.remove_prefix(digits);
    if (digits > 3) return utf8_of(static_cast<std::uint32_t>(*code));
    return std::string(1, static_cast<char>(*code));
  }

  std::string_view text_;
  std::string_view rest_;
  Templates templates_;
  std::vector<std::string> variables_{"$"};
  int depth_ = 0;
  int loops_ = 0;
};

}  // namespace

Result<Templates> parse(std::string_view text) { return Parser(text).run(); }

}  // namespace skiff::kubectl::gotemplate
