// Parses and evaluates JSONPath expressions.
#include "skiff/api/json_path.hpp"

#include <algorithm>
#include <charconv>

namespace skiff::api {

// `@.type == "Ready"`: a path from the element, compared with a literal or with another path.
// Without an operator, the path must match a value.
struct JsonPath::Filter {
  enum class Operator : std::uint8_t {
    exists,
    equal,
    not_equal,
    less,
    greater,
    less_equal,
    greater_equal
  };
  JsonPath left;
  Operator op = Operator::exists;
  Value literal;
  std::optional<JsonPath> right;

  static bool compare(Operator op, const Value& a, const Value& b) {
    if (op == Operator::equal) return a == b;
    if (op == Operator::not_equal) return !(a == b);
    double order = 0;
    if (a.is_number() && b.is_number()) {
      order = a.as_double() - b.as_double();
    } else if (a.is_string() && b.is_string()) {
      order = a.as_string().view().compare(b.as_string());
    } else {
      return false;
    }
    switch (op) {
      case Operator::less:
        return order < 0;
      case Operator::greater:
        return order > 0;
      case Operator::less_equal:
        return order <= 0;
      default:
        return order >= 0;
    }
  }

  bool matches(const Value& element, Budget& budget) const {
    const std::vector<const Value*> found = left.find(element, budget);
    if (op == Operator::exists || found.empty()) return !found.empty();
    if (!budget.spend(found.front()->footprint())) return false;
    if (!right) return compare(op, *found.front(), literal);
    const std::vector<const Value*> other = right->find(element, budget);
    return !other.empty() && compare(op, *found.front(), *other.front());
  }
};

class JsonPathParser {
 public:
  explicit JsonPathParser(std::string_view text, int depth = 0) : text_(text), depth_(depth) {}

  Result<JsonPath> parse() {
    SKIFF_CHECK(steps());
    if (at_ != text_.size()) return syntax_error("unexpected character");
    return std::move(path_);
  }

 private:
  using Step = JsonPath::Step;
  using Filter = JsonPath::Filter;
  static constexpr std::size_t kMaxSteps = 64;
  static constexpr int kMaxDepth = 8;

  Error syntax_error(std::string_view reason) const {
    return bad_request(fmt::format("invalid JSONPath \"{}\": {} at {}", text_, reason, at_));
  }
  char peek(std::size_t ahead = 0) const {
    return at_ + ahead < text_.size() ? text_[at_ + ahead] : '\0';
  }
  bool accept(std::string_view what) {
    if (text_.substr(at_, what.size()) != what) return false;
    at_ += what.size();
    return true;
  }
  void skip_spaces() {
    while (peek() == ' ') ++at_;
  }

  Result<void> add(Step step) {
    if (path_.steps_.size() == kMaxSteps) return syntax_error("too many steps");
    path_.steps_.push_back(std::move(step));
    return {};
  }

  // Stops at the end of the text or, in a filter, at the first token after the path.
  Result<void> steps() {
    while (at_ < text_.size()) {
      if (accept("..")) {
        SKIFF_CHECK(add({.type = Step::Type::descend}));
        if (peek() != '[') SKIFF_CHECK(member());
      } else if (peek() == '.') {
        ++at_;
        if (at_ == text_.size() && path_.steps_.empty()) return {};  // "." is the root
        if (peek() != '[') SKIFF_CHECK(member());
      } else if (peek() == '[') {
        ++at_;
        SKIFF_CHECK(brackets());
      } else if (path_.steps_.empty() && depth_ == 0 && peek() != ' ') {
        SKIFF_CHECK(member());  // `spec.replicas`, without the first dot
      } else {
        return {};
      }
    }
    return {};
  }

  Result<void> member() {
    if (accept("*")) return add({.type = Step::Type::all});
    std::string name;
    while (at_ < text_.size()) {
      const char c = peek();
      if (c == '\\' && at_ + 1 < text_.size()) {
        name += text_[at_ + 1];
        at_ += 2;
        continue;
      }
      const bool ends = c == '.' || c == '[' || c == ']' || c == ' ' || c == ')' || c == '=' ||
                        c == '!' || c == '<' || c == '>';
      if (ends) break;
      name += c;
      ++at_;
    }
    if (name.empty()) return syntax_error("a name is missing");
    Step step;
    step.name = std::move(name);
    return add(std::move(step));
  }

  Result<std::string> quoted() {
    const char quote = text_[at_++];
    std::string out;
    while (at_ < text_.size() && peek() != quote) {
      if (peek() == '\\' && at_ + 1 < text_.size()) ++at_;
      out += text_[at_++];
    }
    if (at_ == text_.size()) return syntax_error("unterminated string");
    ++at_;
    return out;
  }

  std::optional<std::int64_t> number() {
    std::int64_t value = 0;
    const char* begin = text_.data() + at_;
    const auto [end, error] = std::from_chars(begin, text_.data() + text_.size(), value);
    if (error != std::errc()) return std::nullopt;
    at_ += static_cast<std::size_t>(end - begin);
    return value;
  }

  Result<void> brackets() {
    skip_spaces();
    Step step;
    if (accept("*")) {
      step.type = Step::Type::all;
    } else if (accept("?(")) {
      SKIFF_TRY(step.filter, filter());
      step.type = Step::Type::filter;
    } else if (peek() == '\'' || peek() == '"') {
      SKIFF_TRY(step.name, quoted());
    } else {
      step.type = Step::Type::index;
      step.from = number();
      if (accept(":")) {
        step.type = Step::Type::slice;
        step.to = number();
        if (accept(":")) step.stride = number().value_or(1);
        if (step.stride < 1) return syntax_error("a step must be at least 1");
      } else if (!step.from && peek() == ']') {
        step.from = 0;
      } else if (!step.from) {
        return syntax_error("expected an index, a name in quotes, * or a filter");
      }
    }
    skip_spaces();
    if (!accept("]")) return syntax_error("expected ]");
    return add(std::move(step));
  }

  Result<JsonPath> inner_path() {
    if (!accept("@") && peek() != '.') return syntax_error("expected @");
    JsonPathParser inner(text_, depth_ + 1);
    inner.at_ = at_;
    SKIFF_CHECK(inner.steps());
    at_ = inner.at_;
    return std::move(inner.path_);
  }

  Result<std::shared_ptr<const Filter>> filter() {
    using Operator = Filter::Operator;
    if (depth_ == kMaxDepth) return syntax_error("filters are nested too deeply");
    auto out = std::make_shared<Filter>();
    skip_spaces();
    SKIFF_TRY(out->left, inner_path());
    skip_spaces();
    static constexpr std::pair<std::string_view, Operator> kOperators[] = {
        {"==", Operator::equal},         {"!=", Operator::not_equal}, {"<=", Operator::less_equal},
        {">=", Operator::greater_equal}, {"<", Operator::less},       {">", Operator::greater}};
    for (const auto& [text, op] : kOperators) {
      if (!accept(text)) continue;
      out->op = op;
      break;
    }
    if (out->op != Operator::exists) {
      skip_spaces();
      SKIFF_CHECK(operand(*out));
    }
    skip_spaces();
    if (!accept(")")) return syntax_error("expected )");
    return std::shared_ptr<const Filter>(std::move(out));
  }

  Result<void> operand(Filter& out) {
    if (peek() == '@') {
      SKIFF_TRY(out.right, inner_path());
      return {};
    }
    if (peek() == '\'' || peek() == '"') {
      SKIFF_TRY(out.literal, quoted());
      return {};
    }
    const std::size_t end = std::min(text_.find_first_of(" )", at_), text_.size());
    auto parsed = parse_json(text_.substr(at_, end - at_));  // a number, true, false or null
    if (!parsed) return syntax_error("expected a value");
    out.literal = std::move(*parsed);
    at_ = end;
    return {};
  }

  std::string_view text_;
  std::size_t at_ = 0;
  int depth_;
  JsonPath path_;
};

Result<JsonPath> JsonPath::parse(std::string_view text) {
  if (text.starts_with('{') && text.ends_with('}')) text = text.substr(1, text.size() - 2);
  if (text.starts_with('$')) text.remove_prefix(1);
  return JsonPathParser(text).parse();
}

namespace {

constexpr std::size_t kVisitCost = 16;

void append_children(const Value& value, std::vector<const Value*>& out) {
  for (const Member& m : value.members()) out.push_back(&m.value);
  for (const Value& v : value.items()) out.push_back(&v);
}

void append_descendants(const Value& value, std::vector<const Value*>& out) {
  out.push_back(&value);
  std::vector<const Value*> children;
  append_children(value, children);
  for (const Value* c : children) append_descendants(*c, out);
}

}  // namespace

void JsonPath::apply_step(const Step& step, const Value& value, std::vector<const Value*>& out,
                          Budget& budget) const {
  const auto items = value.items();
  const auto size = static_cast<std::int64_t>(items.size());
  const auto position = [&](std::int64_t i) { return i < 0 ? i + size : i; };
  switch (step.type) {
    case Step::Type::member:
      if (const Value* found = value.find(step.name)) out.push_back(found);
      break;
    case Step::Type::index:
      if (const std::int64_t i = position(*step.from); i >= 0 && i < size) {
        out.push_back(&items[static_cast<std::size_t>(i)]);
      }
      break;
    case Step::Type::slice: {
      const std::int64_t end = std::min(size, position(step.to.value_or(size)));
      for (std::int64_t i = std::max<std::int64_t>(0, position(step.from.value_or(0))); i < end;
           i += std::min(step.stride, size)) {
        out.push_back(&items[static_cast<std::size_t>(i)]);
      }
      break;
    }
    case Step::Type::all:
      append_children(value, out);
      break;
    case Step::Type::descend:
      append_descendants(value, out);
      break;
    case Step::Type::filter: {
      std::vector<const Value*> elements;
      append_children(value, elements);
      for (const Value* e : elements) {
        if (!budget.spend(kVisitCost)) break;
        if (step.filter->matches(*e, budget)) out.push_back(e);
      }
      break;
    }
  }
}

std::vector<const Value*> JsonPath::find(const Value& root) const {
  Budget unlimited(SIZE_MAX);
  return find(root, unlimited);
}

std::vector<const Value*> JsonPath::find(const Value& root, Budget& budget) const {
  std::vector<const Value*> here{&root};
  for (const Step& step : steps_) {
    std::vector<const Value*> next;
    for (const Value* v : here) {
      const std::size_t before = next.size();
      apply_step(step, *v, next, budget);
      if (!budget.spend(kVisitCost * (1 + next.size() - before) + step.name.size())) return {};
    }
    here = std::move(next);
  }
  return here;
}

std::vector<std::string> JsonPath::members() const {
  std::vector<std::string> out;
  for (const Step& s : steps_) {
    if (s.type != Step::Type::member) return {};
    out.push_back(s.name);
  }
  return out;
}

}  // namespace skiff::api
