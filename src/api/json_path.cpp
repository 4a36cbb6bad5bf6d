// Parses and evaluates JSONPath expressions.
#include "skiff/api/json_path.hpp"

#include <algorithm>
#include <optional>
#include <variant>

#include "skiff/api/utf8.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace json_path {

using Steps = std::vector<JsonPath::Step>;
using Values = std::vector<const Value*>;

struct Child {
  std::string name;
};
struct Wildcard {};
struct Descendants {};
struct Slice {
  std::optional<std::int64_t> from, to;
  std::int64_t stride = 1;
  bool single = false;  // `[from]`
};
struct Union {
  std::vector<Steps> alternatives;
};
// `@.type == "Ready"`. Without an operator, `left` must match a value.
struct Filter {
  Steps left, right;
  std::string op;
};
struct Literal {
  Value value;
};
// A word without a dot. It is an error only when it is evaluated.
struct Identifier {
  std::string name;
};

}  // namespace json_path

struct JsonPath::Step {
  std::variant<json_path::Child, json_path::Wildcard, json_path::Descendants, json_path::Slice,
               json_path::Union, json_path::Filter, json_path::Literal, json_path::Identifier>
      what;
};

namespace json_path {
namespace {

constexpr std::size_t kNotFound = std::string_view::npos;

bool starts_word(char c) {
  return c == '_' || is_digit(c) || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
         static_cast<unsigned char>(c) >= 0x80;
}

// Removes an escape of a Go string, whose backslash is gone, and returns its bytes.
std::optional<std::string> take_go_escape(std::string_view& rest, char quote) {
  constexpr std::string_view kLetters = "abtnvfr";  // from \a to \r
  if (rest.empty()) return std::nullopt;
  const char kind = rest[0];
  if (!is_digit(kind)) rest.remove_prefix(1);
  if (kind == '\\' || kind == quote) return std::string(1, kind);
  if (const std::size_t at = kLetters.find(kind); at != kNotFound)
    return std::string(1, static_cast<char>('\a' + at));
  const bool is_byte = kind == 'x' || is_digit(kind);
  const std::size_t size = kind == 'x' ? 2 : is_byte ? 3 : kind == 'u' ? 4 : 8;
  if ((!is_byte && kind != 'u' && kind != 'U') || rest.size() < size) return std::nullopt;
  std::uint32_t code = 0;
  const auto [end, error] =
      std::from_chars(rest.data(), rest.data() + size, code, is_digit(kind) ? 8 : 16);
  if (end != rest.data() + size || code > (is_byte ? 0xFFU : 0x10FFFFU)) return std::nullopt;
  rest.remove_prefix(size);
  if (is_byte) return std::string(1, static_cast<char>(code));
  if (code >= 0xD800 && code < 0xE000) return std::nullopt;
  std::string out;
  append_utf8(out, code);
  return out;
}

std::optional<std::string> unescape_go(std::string_view text, char quote) {
  std::string out;
  for (std::size_t at = text.find('\\'); at != kNotFound; at = text.find('\\')) {
    out += text.substr(0, at);
    text.remove_prefix(at + 1);
    const auto bytes = take_go_escape(text, quote);
    if (!bytes) return std::nullopt;
    out += *bytes;
  }
  return out.append(text);
}

class Parser {
 public:
  // Appends the steps of `text` to `out`. `steps` counts those of all nested parsers.
  Parser(std::string_view text, Steps& out, Budget& steps, int depth)
      : rest_(text), out_(out), steps_(steps), depth_(depth) {}

  Result<void> parse() {
    constexpr int kMaxDepth = 8;
    if (depth_ > kMaxDepth) return bad_request("brackets are nested too deeply");
    while (!rest_.empty()) {
      if (accept(" ") || accept("@") || accept("$")) continue;  // both mean the current value
      if (!steps_.spend(1)) return bad_request("too many steps");
      SKIFF_CHECK(step());
    }
    if (ends_in_escape_) return bad_request("expected a character after the backslash");
    return {};
  }

 private:
  bool accept(std::string_view what) {
    if (!rest_.starts_with(what)) return false;
    rest_.remove_prefix(what.size());
    return true;
  }

  std::string_view take(std::size_t length) {
    const std::string_view out = rest_.substr(0, length);
    rest_.remove_prefix(out.size());
    return out;
  }

  Result<void> nested(std::string_view text, Steps& out) const {
    return Parser(text, out, steps_, depth_ + 1).parse();
  }

  Result<void> step() {
    const char first = rest_[0];
    if (accept("[?(")) return filter();
    if (accept("[")) return brackets();
    if (accept("..")) return descendants();
    if (first == '"' || first == '\'') return quoted();
    if (first == '+' || first == '-' || is_digit(first)) return number();
    if (accept(".")) {
      child();
    } else if (!starts_word(first)) {
      return bad_request(fmt::format("unexpected character {:?}", first));
    } else if (const std::string_view text = word(); text == "true" || text == "false") {
      out_.push_back({Literal{text == "true"}});
    } else {
      out_.push_back({Identifier{std::string(text)}});
    }
    return {};
  }

  // A backslash escapes a character that would end it.
  std::string_view word() {
    constexpr std::string_view kEnds = " \t\r\n.,[]$@{}";
    std::size_t length = 0;
    while (length < rest_.size() && kEnds.find(rest_[length]) == kNotFound)
      length += rest_[length] == '\\' ? 2U : 1U;
    ends_in_escape_ = length > rest_.size();
    return take(length);
  }

  void child() {
    std::string name(word());
    if (name == "*") return out_.push_back({Wildcard{}});
    std::erase(name, '\\');
    out_.push_back({Child{std::move(name)}});
  }

  Result<void> descendants() {
    if (!out_.empty() && std::holds_alternative<Descendants>(out_.back().what))
      return bad_request("repeated recursive descent");
    out_.push_back({Descendants{}});
    if (!rest_.empty() && starts_word(rest_[0])) child();
    return {};
  }

  // The position of the quote that closes the one at `open`.
  std::size_t closing_quote(std::size_t open) const {
    std::size_t at = rest_.find(rest_[open], open + 1);
    while (at != kNotFound && rest_[at - 1] == '\\') at = rest_.find(rest_[open], at + 1);
    return at;
  }

  Result<void> quoted() {
    const std::size_t end = closing_quote(0);
    if (end == kNotFound) return bad_request("unterminated string");
    const auto text = unescape_go(rest_.substr(1, end - 1), rest_[0]);
    if (!text) return bad_request("invalid string");
    take(end + 1);
    out_.push_back({Literal{*text}});
    return {};
  }

  Result<void> number() {
    std::string_view text = take(rest_.find_first_not_of("0123456789.", 1));
    if (text.starts_with('+')) text.remove_prefix(1);
    if (const auto integer = parse_integer(text)) {
      out_.push_back({Literal{*integer}});
      return {};
    }
    double value = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
    if (error != std::errc() || end != text.data() + text.size())
      return bad_request("invalid number");
    out_.push_back({Literal{value}});
    return {};
  }

  Result<void> brackets() {
    const std::string_view inside = take(rest_.find(']'));
    if (!accept("]")) return bad_request("expected ]");
    if (inside.find(',') == kNotFound) return subscript(inside, out_);
    Union parts;
    for (const std::string_view part : split(inside, ',')) {
      if (!steps_.spend(1)) return bad_request("too many steps");
      const std::string_view text = trim(part, " ");
      Steps& steps = parts.alternatives.emplace_back();
      SKIFF_CHECK(text.starts_with("?(") ? nested(fmt::format("[{}]", text), steps)
                                         : subscript(text, steps));
    }
    out_.push_back({std::move(parts)});
    return {};
  }

  // A name in quotes is a path, so its dots need backslashes too.
  Result<void> subscript(std::string_view text, Steps& out) const {
    if (text.size() >= 2 && text[0] == '\'' && text.find('\'', 1) == text.size() - 1)
      return nested("." + std::string(text.substr(1, text.size() - 2)), out);
    const auto invalid = [] {
      return bad_request("expected an index, a name in single quotes, * or a filter");
    };
    if (std::ranges::count(text, ':') > 2) return invalid();
    const auto parts = split(text == "*" ? std::string_view(":") : text, ':');
    std::optional<std::int64_t> numbers[3];
    for (std::size_t i = 0; i < parts.size(); ++i) {
      numbers[i] = parse_integer(parts[i]);
      if (!numbers[i] && !parts[i].empty()) return invalid();
    }
    out.push_back({Slice{numbers[0], numbers[1], numbers[2].value_or(1), parts.size() == 1}});
    return {};
  }

  Result<void> filter() {
    std::size_t end = rest_.find_first_of("\"')");
    if (end != kNotFound && rest_[end] != ')') end = rest_.find(')', closing_quote(end));
    const std::string_view text = take(end);
    if (!accept(")]")) return bad_request("expected )]");
    constexpr std::string_view kOperators = "!<>=";
    const std::size_t op = text.find_first_of(kOperators);
    const std::size_t right = text.find_first_not_of(kOperators, op);
    Filter out;
    if (op == 0 || op == kNotFound) {
      SKIFF_CHECK(nested(text, out.left));
    } else {
      if (right == kNotFound) return bad_request("expected a value");
      out.op = text.substr(op, right - op);
      SKIFF_CHECK(nested(text.substr(0, op), out.left));
      SKIFF_CHECK(nested(text.substr(right), out.right));
    }
    out_.push_back({std::move(out)});
    return {};
  }

  std::string_view rest_;
  Steps& out_;
  Budget& steps_;
  int depth_;
  bool ends_in_escape_ = false;
};

// As in Go, an integer cannot be compared with a floating-point number.
Result<bool> compare(std::string_view op, const Value& a, const Value& b) {
  const bool ordered = a.is_number() || a.is_string();
  if (a.type() != b.type() || !(ordered || (a.is_bool() && (op == "==" || op == "!="))))
    return bad_request("incompatible types for comparison");
  const bool equal = a == b;
  const bool less = a.is_string() ? a.as_string().view() < b.as_string().view()
                    : a.is_int()  ? a.as_int() < b.as_int()
                                  : a.as_double() < b.as_double();
  if (op == "==" || op == "!=") return equal == (op == "==");
  if (op == "<" || op == ">=") return less == (op == "<");
  if (op == "<=" || op == ">") return (less || equal) == (op == "<=");
  return bad_request(fmt::format("unrecognized filter operator {}", op));
}

class Evaluator {
 public:
  explicit Evaluator(Budget& budget) : budget_(budget) {}

  Result<Values> evaluate(const Steps& steps, Values values) {
    for (const JsonPath::Step& step : steps) {
      Values next;
      last_step_had_input_ = !values.empty();
      SKIFF_CHECK(spend(kVisitCost * (1 + values.size())));
      SKIFF_CHECK(
          std::visit([&](const auto& what) { return apply(what, values, next); }, step.what));
      values = std::move(next);
    }
    return values;
  }

 private:
  static constexpr std::size_t kVisitCost = 16;

  Result<void> spend(std::size_t cost) {
    if (budget_.spend(cost)) return {};
    return Error{Code::too_large, "the path is too expensive"};
  }

  Result<void> add(const Value& value, Values& out) {
    out.push_back(&value);
    return spend(kVisitCost);
  }

  Result<void> apply(const Child& child, const Values& in, Values& out) {
    for (const Value* value : in) {
      SKIFF_CHECK(spend(child.name.size()));
      if (const Value* found = value->find(child.name)) SKIFF_CHECK(add(*found, out));
    }
    return {};
  }

  Result<void> add_children(const Value& value, Values& out) {
    for (const Member& m : value.members()) SKIFF_CHECK(add(m.value, out));
    for (const Value& item : value.items()) SKIFF_CHECK(add(item, out));
    return {};
  }

  // As upstream, the children of a string are its bytes.
  Result<void> apply(Wildcard, const Values& in, Values& out) {
    static const std::vector<Value> bytes = [] {
      std::vector<Value> all;
      for (int i = 0; i <= UINT8_MAX; ++i) all.emplace_back(i);
      return all;
    }();
    for (const Value* value : in) {
      SKIFF_CHECK(add_children(*value, out));
      for (const char c : value->as_string().view())
        SKIFF_CHECK(add(bytes[static_cast<unsigned char>(c)], out));
    }
    return {};
  }

  // Only values that have children, since another step follows.
  Result<void> apply(Descendants, const Values& in, Values& out) {
    for (const Value* value : in) {
      if (value->empty() && value->as_string().empty()) continue;
      SKIFF_CHECK(add(*value, out));
      Values children;
      SKIFF_CHECK(add_children(*value, children));
      SKIFF_CHECK(apply(Descendants(), children, out));
    }
    return {};
  }

  Result<void> apply(const Slice& slice, const Values& in, Values& out) {
    for (const Value* value : in) {
      if (value->is_null()) continue;
      if (!value->is_array())
        return bad_request(fmt::format("{} is not a list", json_type(*value)));
      const std::int64_t size = std::ssize(value->items());
      const auto position = [&](std::int64_t i) { return i < 0 ? i + size : i; };
      const auto out_of_bounds = [&](std::int64_t i) {
        return bad_request(fmt::format("array index out of bounds: index {}, length {}", i, size));
      };
      const std::int64_t from = position(slice.from.value_or(0));
      std::int64_t to = position(slice.to.value_or(size));
      if (!slice.single && from == to) break;  // as upstream, the remaining lists are skipped too
      if (from < 0 || from >= size) return out_of_bounds(from);
      if (slice.single) to = from + 1;
      if (to < from || to > size) return out_of_bounds(to);
      if (slice.stride < 1) return bad_request("step must be > 0");
      for (std::int64_t i = from; i < to; i += std::min(slice.stride, size))
        SKIFF_CHECK(add((*value)[static_cast<std::size_t>(i)], out));
    }
    return {};
  }

  Result<void> apply(const Union& parts, const Values& in, Values& out) {
    for (const Steps& steps : parts.alternatives) {
      SKIFF_TRY(const Values found, evaluate(steps, in));
      out.insert(out.end(), found.begin(), found.end());
    }
    return {};
  }

  Result<void> apply(const Filter& filter, const Values& in, Values& out) {
    for (const Value* value : in) {
      if (!value->is_array())
        return bad_request(fmt::format("{} is not a list", json_type(*value)));
      for (const Value& item : value->items()) {
        SKIFF_TRY(const bool selected, matches(filter, item));
        SKIFF_CHECK(selected ? add(item, out) : spend(kVisitCost));
      }
    }
    return {};
  }

  // A string yields itself once, and other literals replace each value.
  Result<void> apply(const Literal& literal, const Values& in, Values& out) {
    const std::size_t count = literal.value.is_string() ? 1 : in.size();
    for (std::size_t i = 0; i < count; ++i) SKIFF_CHECK(add(literal.value, out));
    return {};
  }

  static Result<void> apply(const Identifier& identifier, const Values&, Values&) {
    return bad_request("unrecognized identifier " + identifier.name);
  }

  Result<bool> matches(const Filter& filter, const Value& item) {
    const Result<Values> left = evaluate(filter.left, {&item});
    // As upstream, a step that fails yields its input.
    if (filter.op.empty()) return left ? !left->empty() : last_step_had_input_;
    if (!left) return left.error();
    if (left->empty()) return false;
    SKIFF_TRY(const Values right, evaluate(filter.right, {&item}));
    if (left->size() > 1 || right.size() > 1)
      return bad_request("can only compare one element at a time");
    if (right.empty()) return false;
    SKIFF_CHECK(spend(left->front()->as_string().size()));
    return compare(filter.op, *left->front(), *right.front());
  }

  Budget& budget_;
  bool last_step_had_input_ = false;
};

}  // namespace
}  // namespace json_path

JsonPath::JsonPath() : JsonPath(std::vector<Step>()) {}

JsonPath::JsonPath(std::vector<Step> steps)
    : steps_(std::make_shared<const std::vector<Step>>(std::move(steps))) {}

Result<JsonPath> JsonPath::parse(std::string_view text) {
  constexpr std::size_t kMaxSteps = 256;
  if (text.starts_with('{') && text.ends_with('}')) text = text.substr(1, text.size() - 2);
  std::vector<Step> steps;
  Budget budget(kMaxSteps);
  if (const auto parsed = json_path::Parser(text, steps, budget, 0).parse(); !parsed)
    return bad_request(fmt::format("invalid JSONPath \"{}\": {}", text, parsed.error().message));
  return JsonPath(std::move(steps));
}

Result<std::vector<const Value*>> JsonPath::evaluate(const Value& root) const {
  Budget unlimited(SIZE_MAX);
  return json_path::Evaluator(unlimited).evaluate(*steps_, {&root});
}

std::vector<const Value*> JsonPath::find(const Value& root) const {
  Budget unlimited(SIZE_MAX);
  return find(root, unlimited);
}

std::vector<const Value*> JsonPath::find(const Value& root, Budget& budget) const {
  auto found = json_path::Evaluator(budget).evaluate(*steps_, {&root});
  return found ? std::move(*found) : json_path::Values();
}

std::vector<std::string> JsonPath::members() const {
  std::vector<std::string> out;
  for (const Step& step : *steps_) {
    const auto* child = std::get_if<json_path::Child>(&step.what);
    if (!child) return {};
    out.push_back(child->name);
  }
  return out;
}

}  // namespace skiff::api
