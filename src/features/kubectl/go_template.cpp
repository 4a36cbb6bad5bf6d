#include "go_template.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <memory>
#include <span>
#include <vector>

#include "skiff/api/codec.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl {
namespace go_template {
namespace {

using api::go_text;
using api::Value;
using ValuePtr = std::shared_ptr<const Value>;  // may point into a larger value
using Arguments = std::vector<ValuePtr>;

constexpr std::string_view kBlank = " \t\r\n";
constexpr int kMaxDepth = 100;
constexpr std::string_view kFunctions[] = {"and",   "base64decode", "eq",    "ge",     "gt",
                                           "index", "le",           "len",   "lt",     "ne",
                                           "not",   "or",           "print", "printf", "println"};

ValuePtr own(Value value) { return std::make_shared<const Value>(std::move(value)); }

struct Term {
  enum class Kind : std::uint8_t { constant, dot, variable, function, pipeline };
  Kind kind = Kind::dot;
  ValuePtr constant;
  std::string name;                         // of the variable or function
  std::vector<std::vector<Term>> commands;  // of the pipeline
  std::vector<std::string> fields;          // which follow it
};

struct Node {
  enum class Kind : std::uint8_t { text, print, condition, with, range };
  Kind kind = Kind::text;
  std::string text;
  std::vector<std::string> variables;
  bool declares = true;  // := and not =
  Term pipeline;
  std::vector<Node> body, otherwise;
};

class Parser {
 public:
  explicit Parser(std::string_view text) : rest_(text) {}

  Result<std::vector<Node>> parse() {
    std::vector<Node> nodes;
    SKIFF_TRY(const std::string_view end, list(nodes, 0));
    if (!end.empty()) return bad_request(fmt::format("unexpected {{{{{}}}}}", end));
    return nodes;
  }

 private:
  bool take(std::string_view token) {
    rest_.remove_prefix(std::min(rest_.find_first_not_of(kBlank), rest_.size()));
    if (!rest_.starts_with(token)) return false;
    rest_.remove_prefix(token.size());
    return true;
  }
  bool at(std::string_view token) { return take("") && rest_.starts_with(token); }
  bool at_close() { return at("}}") || at("-}}"); }

  std::string_view word() {
    const auto end = std::ranges::find_if(
        rest_, [](unsigned char c) { return c != '_' && c < 0x80 && std::isalnum(c) == 0; });
    const std::string_view out(rest_.begin(), end);
    rest_.remove_prefix(out.size());
    return out;
  }

  Result<void> close() {
    if (take("-}}")) {
      take("");
    } else if (!take("}}")) {
      return bad_request(rest_.empty() ? "unclosed action"
                                       : fmt::format("unexpected \"{}\"", rest_.substr(0, 1)));
    }
    return {};
  }

  // Returns the word that has ended the list, whose action is still open, or "" at the end.
  Result<std::string_view> list(std::vector<Node>& nodes, int depth) {
    for (;;) {
      const std::size_t open = rest_.find("{{");
      std::string_view text = rest_.substr(0, open);
      rest_.remove_prefix(open == rest_.npos ? rest_.size() : open + 2);
      if (rest_.size() > 1 && rest_[0] == '-' && kBlank.find(rest_[1]) != kBlank.npos) {
        text = text.substr(0, text.find_last_not_of(kBlank) + 1);
        rest_.remove_prefix(1);
      }
      nodes.emplace_back().text = text;
      if (open == rest_.npos) return std::string_view();
      if (take("/*")) {
        const std::size_t end = rest_.find("*/");
        rest_.remove_prefix(end == rest_.npos ? rest_.size() : end + 2);
        SKIFF_CHECK(close());
        continue;
      }
      const std::string_view before = rest_;
      if (const std::string_view key = word(); key == "end" || key == "else") return key;
      rest_ = before;
      SKIFF_CHECK(action(nodes.emplace_back(), depth + 1));
    }
  }

  Result<void> action(Node& node, int depth) {
    std::string_view before = rest_;
    const std::string_view key = word();
    node.kind = key == "if"      ? Node::Kind::condition
                : key == "with"  ? Node::Kind::with
                : key == "range" ? Node::Kind::range
                                 : Node::Kind::print;
    if (node.kind == Node::Kind::print) rest_ = before;
    before = rest_;
    while (take("$")) {
      node.variables.emplace_back(word());
      if (node.kind != Node::Kind::range || node.variables.size() == 2 || !take(",")) break;
    }
    node.declares = take(":=");
    if (node.variables.empty() || (!node.declares && !take("="))) {
      node.variables.clear();
      rest_ = before;
    }
    SKIFF_TRY(node.pipeline, pipeline(depth));
    SKIFF_CHECK(close());
    if (node.kind == Node::Kind::print) return {};
    SKIFF_TRY(std::string_view end, list(node.body, depth));
    if (end == "else") {
      // `else if` and `else with` share their `end` with this action.
      if (at("if") || at("with")) return action(node.otherwise.emplace_back(), depth + 1);
      SKIFF_CHECK(close());
      SKIFF_TRY(end, list(node.otherwise, depth));
    }
    return end == "end" ? close() : bad_request(fmt::format("{} has no {{{{end}}}}", key));
  }

  Result<Term> pipeline(int depth) {
    if (depth > kMaxDepth) return bad_request("it is nested too deeply");
    Term out{.kind = Term::Kind::pipeline};
    do {
      std::vector<Term>& command = out.commands.emplace_back();
      while (!at_close() && !at("|") && !at(")") && !rest_.empty()) {
        SKIFF_TRY(Term next, term(depth));
        command.push_back(std::move(next));
      }
      if (command.empty()) return bad_request("missing value for command");
      const bool has_arguments = command.size() > 1 || out.commands.size() > 1;
      if (has_arguments && command[0].kind != Term::Kind::function) {
        return bad_request("can't give argument to non-function");
      }
    } while (take("|"));
    return out;
  }

  Result<Term> term(int depth) {
    Term out;
    if (take("(")) {
      SKIFF_TRY(out, pipeline(depth + 1));
      if (!take(")")) return bad_request("unclosed left paren");
    } else if (take("$")) {
      out = {.kind = Term::Kind::variable, .name = std::string(word())};
    } else if (!at(".")) {
      const std::string_view before = rest_;
      const std::string_view name = word();
      if (std::ranges::count(kFunctions, name) > 0) {
        return Term{.kind = Term::Kind::function, .name = std::string(name)};
      }
      rest_ = before;
      SKIFF_TRY(Value value, constant());
      return Term{.kind = Term::Kind::constant, .constant = own(std::move(value))};
    }
    while (rest_.starts_with('.')) {
      rest_.remove_prefix(1);
      if (const std::string_view field = word(); !field.empty()) out.fields.emplace_back(field);
    }
    return out;
  }

  Result<Value> constant() {
    const char quote = rest_[0];
    std::size_t size = 1;
    if (quote == '"' || quote == '`') {
      while (size < rest_.size() && rest_[size] != quote) {
        size += quote == '"' && rest_[size] == '\\' ? 2U : 1U;
      }
      if (size++ >= rest_.size()) return bad_request("unterminated quoted string");
    } else {
      size = std::min(rest_.find_first_of(" \t\r\n|()}", 1), rest_.size());
    }
    const std::string_view text = rest_.substr(0, size);
    rest_.remove_prefix(size);
    if (quote == '`') return Value(text.substr(1, size - 2));
    if (text == "nil") return Value();
    // Go's common literals are those of JSON.
    auto value = api::parse_json(text);
    if (value && !value->is_null() && !value->is_object() && !value->is_array()) return value;
    return bad_request(
        fmt::format("{} is unknown or not supported; for the latter, use the real kubectl", text));
  }

  std::string_view rest_;
};

bool is_true(const Value& v) {
  return v.as_bool() || v.as_double() != 0 || !v.as_string().empty() || !v.empty();
}

// One verb of printf, such as "%-10s".
Result<std::string> format_verb(std::string_view spec, const Value& v) {
  const char verb = spec.back();
  spec = spec.substr(1, spec.size() - 2);
  const bool left = spec.starts_with('-');
  const bool zeros = spec.starts_with('0');
  if (left) spec.remove_prefix(1);
  const std::string_view width_text = next_token(spec, '.');
  const auto width = parse_integer<std::uint16_t>(width_text.empty() ? "0" : width_text);
  const auto precision = parse_integer<std::uint16_t>(spec);
  std::string text;
  if (verb == 'v' || (verb == 's' && (v.is_string() || v.is_array() || v.is_object())) ||
      (verb == 'd' && v.is_int()) || (verb == 't' && v.is_bool())) {
    text = go_text(v);
    if (precision && v.is_string()) text.resize(std::min<std::size_t>(text.size(), *precision));
  } else if (verb == 'q' && v.is_string()) {
    text = api::to_json(v);
  } else if (verb == 'f' && v.is_number() && !v.is_int()) {
    text = fmt::format("{:.{}f}", v.as_double(), precision.value_or(6));
  } else if (v.is_null()) {
    return fmt::format("%!{}(<nil>)", verb);
  } else {
    return bad_request(fmt::format("printf cannot format {} with %{}", go_text(v), verb));
  }
  if (!width) return bad_request("printf supports only the flags - and 0");
  if (left) return fmt::format("{:<{}}", text, *width);
  return zeros ? fmt::format("{:0>{}}", text, *width) : fmt::format("{:>{}}", text, *width);
}

Result<Value> print_formatted(const Arguments& arguments) {
  std::string_view rest = arguments[0]->as_string();
  std::string out;
  std::size_t next = 1;
  for (std::size_t at = 0; (at = rest.find('%')) != rest.npos;) {
    const std::size_t verb = rest.find_first_not_of("+-# .0123456789", at + 1);
    if (verb == rest.npos) return bad_request("the format of printf ends without a verb");
    out += rest.substr(0, at);
    if (rest[verb] == '%') {
      out += '%';
    } else if (next == arguments.size()) {
      return bad_request("printf has too few arguments");
    } else {
      SKIFF_TRY(const auto text, format_verb(rest.substr(at, verb + 1 - at), *arguments[next++]));
      out += text;
    }
    rest.remove_prefix(verb + 1);
  }
  if (next < arguments.size()) return bad_request("printf has too many arguments");
  return Value(out.append(rest));
}

Value print_values(const Arguments& arguments, bool line) {
  std::string out;
  for (std::size_t i = 0; i < arguments.size(); ++i) {
    if (i > 0 && (line || (!arguments[i - 1]->is_string() && !arguments[i]->is_string()))) {
      out += ' ';
    }
    out += go_text(*arguments[i]);
  }
  return line ? out + "\n" : out;
}

Result<ValuePtr> index(const Arguments& arguments) {
  const Value* item = arguments[0].get();
  for (std::size_t i = 1; i < arguments.size(); ++i) {
    const Value& key = *arguments[i];
    if (item->is_object() && key.is_string()) {
      item = &(*item)[key.as_string().view()];
    } else if (!item->is_array() || !key.is_int()) {
      return bad_request(fmt::format("error calling index: {} is not an index of {}", go_text(key),
                                     item->is_null() ? "nil" : "this value"));
    } else if (key.as_int() < 0 || key.as_int() >= std::ssize(item->items())) {
      return bad_request(fmt::format("error calling index: index out of range: {}", key.as_int()));
    } else {
      item = &item->items()[static_cast<std::size_t>(key.as_int())];
    }
  }
  return ValuePtr(arguments[0], item);
}

Result<Value> compare(std::string_view name, const Arguments& arguments) {
  const Value& a = *arguments[0];
  const bool equality = name == "eq" || name == "ne";
  for (std::size_t i = 1; i < arguments.size(); ++i) {
    const Value& b = *arguments[i];
    const bool has_order = a.type() == b.type() && (a.is_string() || a.is_number());
    if (!has_order && !(equality && (a.is_null() || b.is_null() || (a.is_bool() && b.is_bool())))) {
      return bad_request(fmt::format("error calling {}: incompatible types for comparison", name));
    }
    if (a == b) return Value(name == "eq" || name == "le" || name == "ge");
    if (equality) continue;
    const bool less = a.is_string() ? a.as_string().view() < b.as_string().view()
                      : a.is_int()  ? a.as_int() < b.as_int()
                                    : a.as_double() < b.as_double();
    return Value(less == name.starts_with('l'));
  }
  return Value(name == "ne");
}

// All functions but `and`, `or` and `index`, which return an argument or a part of one.
Result<Value> call(std::string_view name, const Arguments& arguments) {
  const std::size_t count = arguments.size();
  if (name == "print" || name == "println") return print_values(arguments, name == "println");
  if (name == "printf" && count > 0 && arguments[0]->is_string()) return print_formatted(arguments);
  if (name.size() == 2 && (count == 2 || (name == "eq" && count > 2))) {
    return compare(name, arguments);
  }
  if (count == 1) {
    const Value& v = *arguments[0];
    if (name == "not") return Value(!is_true(v));
    if (name == "len" && v.is_string()) return Value(v.as_string().size());
    if (name == "len" && (v.is_array() || v.is_object())) return Value(v.size());
    if (name == "base64decode" && v.is_string()) {
      const auto bytes = base64_decode(v.as_string());
      if (!bytes) return bad_request("error calling base64decode: " + bytes.error().message);
      return Value(*bytes);
    }
  }
  return bad_request(fmt::format("wrong number or type of arguments for {}", name));
}

class Execution {
 public:
  explicit Execution(ValuePtr root) : variables_{{"", std::move(root)}} {}

  Result<void> run(const std::vector<Node>& nodes, const ValuePtr& dot) {
    const std::size_t outer = variables_.size();
    for (const Node& node : nodes) {
      if (node.kind == Node::Kind::text) {
        out += node.text;
        continue;
      }
      SKIFF_TRY(const ValuePtr value, evaluate(node.pipeline, dot));
      const std::size_t before = variables_.size();
      for (const std::string& name : node.variables) SKIFF_CHECK(set(name, node.declares, value));
      if (node.kind == Node::Kind::print) {
        if (node.variables.empty()) out += value->is_null() ? "<no value>" : go_text(*value);
        continue;
      }
      if (node.kind == Node::Kind::range) SKIFF_CHECK(range(node, value));
      if (!is_true(*value)) {
        SKIFF_CHECK(run(node.otherwise, dot));
      } else if (node.kind != Node::Kind::range) {
        SKIFF_CHECK(run(node.body, node.kind == Node::Kind::with ? value : dot));
      }
      variables_.resize(before);
    }
    variables_.resize(outer);
    return {};
  }

  std::string out;

 private:
  Result<ValuePtr*> find(const std::string& name) {
    for (auto it = variables_.rbegin(); it != variables_.rend(); ++it) {
      if (it->first == name) return &it->second;
    }
    return bad_request(fmt::format("undefined variable \"${}\"", name));
  }

  Result<void> set(const std::string& name, bool declare, ValuePtr value) {
    if (declare) variables_.emplace_back(name, nullptr);
    SKIFF_TRY(ValuePtr* const variable, find(name));
    *variable = std::move(value);
    return {};
  }

  // The members of objects are sorted already.
  Result<void> range(const Node& node, const ValuePtr& all) {
    if (!all->is_null() && !all->is_array() && !all->is_object()) {
      return bad_request("range can't iterate over " + go_text(*all));
    }
    const auto visit = [&](Value key, const Value& item) -> Result<void> {
      const ValuePtr element(all, &item);
      const auto& names = node.variables;
      if (names.size() == 2) SKIFF_CHECK(set(names[0], false, own(std::move(key))));
      if (!names.empty()) SKIFF_CHECK(set(names.back(), false, element));
      return run(node.body, element);
    };
    std::size_t position = 0;
    for (const Value& item : all->items()) SKIFF_CHECK(visit(position++, item));
    for (const auto& [key, member] : all->members()) SKIFF_CHECK(visit(key, member));
    return {};
  }

  // `piped`, unless null, is the last argument.
  Result<ValuePtr> command(std::span<const Term> terms, const ValuePtr& dot, ValuePtr piped) {
    if (terms[0].kind != Term::Kind::function) return evaluate(terms[0], dot);
    const std::string& name = terms[0].name;
    const bool logical = name == "and" || name == "or";
    Arguments arguments;
    for (const Term& term : terms.subspan(1)) {
      SKIFF_TRY(ValuePtr value, evaluate(term, dot));
      if (logical && is_true(*value) == (name == "or")) return value;
      arguments.push_back(std::move(value));
    }
    if (piped) arguments.push_back(std::move(piped));
    if (logical && !arguments.empty()) return arguments.back();
    if (name == "index" && !arguments.empty()) return index(arguments);
    SKIFF_TRY(Value result, call(name, arguments));
    return own(std::move(result));
  }

  Result<ValuePtr> evaluate(const Term& term, const ValuePtr& dot) {
    if (term.kind == Term::Kind::function) return command({&term, 1}, dot, nullptr);
    ValuePtr value = term.kind == Term::Kind::dot ? dot : term.constant;
    if (term.kind == Term::Kind::variable) {
      SKIFF_TRY(const ValuePtr* const variable, find(term.name));
      value = *variable;
    }
    for (const std::vector<Term>& terms : term.commands) {
      SKIFF_TRY(value, command(terms, dot, value));
    }
    for (const std::string& field : term.fields) {
      if (!value->is_object() && !value->is_null()) {
        return bad_request(fmt::format("can't evaluate field {} of a value that is no map", field));
      }
      value = ValuePtr(value, &(*value)[std::string_view(field)]);
    }
    return value;
  }

  std::vector<std::pair<std::string, ValuePtr>> variables_;  // without the $
};

Result<std::vector<Node>> parse(std::string_view text) {
  return annotate(Parser(text).parse(), fmt::format("error parsing template {}", text));
}

}  // namespace
}  // namespace go_template

Result<void> check_go_template(std::string_view text) {
  SKIFF_CHECK(go_template::parse(text));
  return {};
}

Result<std::string> execute_go_template(std::string_view text, const api::Value& document) {
  SKIFF_TRY(const auto nodes, go_template::parse(text));
  const auto root = go_template::own(api::with_sorted_keys(document));
  go_template::Execution execution(root);
  SKIFF_CHECK(annotate(execution.run(nodes, root), "error executing template"));
  return std::move(execution.out);
}

}  // namespace skiff::kubectl
