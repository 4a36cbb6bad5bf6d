// Label selectors.
#include <algorithm>
#include <optional>

#include "formats/formats.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

using Operator = LabelSelector::Operator;
using Requirement = LabelSelector::Requirement;

std::string quoted(std::string_view s) { return "'" + std::string(s) + "'"; }

std::optional<std::int64_t> to_int(std::string_view s) noexcept {
  if (!s.empty() && s[0] == '+') s.remove_prefix(1);
  return parse_integer(s);
}

// Joins errors as upstream does: several are put in brackets.
Result<void> aggregate(const std::vector<std::string>& problems) {
  if (problems.empty()) return {};
  return bad_request(problems.size() == 1 ? problems[0] : "[" + join(problems, ", ") + "]");
}

std::string invalid_value_message(std::string_view path, const Value& value,
                                  std::string_view reason) {
  return std::string(path) + ": Invalid value: " + to_json(value) + ": " + std::string(reason);
}

// A token is its text, which is empty at the end of the input.
class Parser {
 public:
  explicit Parser(std::string_view text) : text_(text) { next_ = lex(); }

  Result<std::vector<Requirement>> parse() {
    std::vector<Requirement> out;
    while (!next_.empty()) {
      if (!is_value(next_) && next_ != "!") {
        return bad_request("found " + quoted(next_) +
                           ", expected: !, identifier, or 'end of string'");
      }
      SKIFF_TRY(auto r, annotate(requirement(), "unable to parse requirement"));
      out.push_back(std::move(r));
      if (next_.empty()) break;
      if (next_ != ",") {
        return bad_request("found " + quoted(next_) + ", expected: ',' or 'end of string'");
      }
      take();
      if (!is_value(next_) && next_ != "!") {
        return bad_request("found " + quoted(next_) + ", expected: identifier after ','");
      }
    }
    std::ranges::stable_sort(out, {}, &Requirement::key);
    return out;
  }

 private:
  // `in` and `notin` are ordinary identifiers in the position of a key or a value.
  static bool is_value(std::string_view token) noexcept {
    return !token.empty() && !is_special(token[0]);
  }
  static bool is_space(char c) noexcept { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; }
  static bool is_special(char c) noexcept {
    return std::string_view("=!(),><").find(c) != std::string_view::npos;
  }

  std::string_view take() { return std::exchange(next_, lex()); }

  std::string_view lex() {
    while (at_ < text_.size() && is_space(text_[at_])) ++at_;
    const std::string_view rest = text_.substr(at_);
    std::size_t size = 0;
    while (size < rest.size() && !is_space(rest[size]) && !is_special(rest[size])) ++size;
    if (size == 0 && !rest.empty()) size = rest.starts_with("==") || rest.starts_with("!=") ? 2 : 1;
    at_ += size;
    return rest.substr(0, size);
  }

  Result<Requirement> requirement() {
    Requirement r;
    const bool negated = next_ == "!";
    if (negated) take();
    const std::string_view key = take();
    if (!is_value(key)) return bad_request("found " + quoted(key) + ", expected: identifier");
    const auto key_errors = label_key_errors(key);
    if (!key_errors.empty())
      return bad_request(invalid_value_message("<nil>", key, join(key_errors, "; ")));
    r.key = key;
    if (negated || next_.empty() || next_ == ",") {
      r.op = negated ? Operator::not_exists : Operator::exists;
      return r;
    }
    const std::string_view op = take();
    if (op == "in" || op == "=" || op == "==") {
      r.op = Operator::in;
    } else if (op == "notin" || op == "!=") {
      r.op = Operator::not_in;
    } else if (op == ">" || op == "<") {
      r.op = op == ">" ? Operator::greater : Operator::less;
    } else {
      return bad_request("found " + quoted(op) + ", expected: in, notin, =, ==, !=, gt, lt");
    }
    const bool set_based = op == "in" || op == "notin";
    SKIFF_CHECK(set_based ? value_set(r.values) : exact_value(r.values));
    SKIFF_CHECK(LabelSelector::check(r));
    return r;
  }

  // Parses the single value of `=`, `!=`, `>` and `<`. A missing value means "".
  Result<void> exact_value(std::vector<std::string>& values) {
    if (next_.empty() || next_ == ",") {
      values.emplace_back();
      return {};
    }
    const std::string_view item = take();
    if (!is_value(item)) return bad_request("found " + quoted(item) + ", expected: identifier");
    values.emplace_back(item);
    return {};
  }

  // `(a, b)`; an empty element stands for "".
  Result<void> value_set(std::vector<std::string>& values) {
    const std::string_view open = take();
    if (open != "(") return bad_request("found " + quoted(open) + " expected: '('");
    if (!is_value(next_) && next_ != "," && next_ != ")") {
      return bad_request("found " + quoted(next_) + ", expected: ',', ')' or identifier");
    }
    for (;;) {
      std::string value;
      if (is_value(next_)) value = take();
      values.push_back(std::move(value));
      const std::string_view item = take();
      if (item == ")") break;
      if (item != ",") {
        return bad_request("found " + quoted(item) + ", expected: ',' or ')'");
      }
      if (!is_value(next_) && next_ != "," && next_ != ")") {
        return bad_request("found " + quoted(next_) + ", expected: ',', or identifier");
      }
    }
    std::sort(values.begin(), values.end());
    values.erase(std::unique(values.begin(), values.end()), values.end());
    values.shrink_to_fit();
    return {};
  }

  std::string_view text_;
  std::size_t at_ = 0;
  std::string_view next_;
};

Result<Operator> operator_of(std::string_view name) {
  if (name == "In") return Operator::in;
  if (name == "NotIn") return Operator::not_in;
  if (name == "Exists") return Operator::exists;
  if (name == "DoesNotExist") return Operator::not_exists;
  if (name == "Gt") return Operator::greater;
  if (name == "Lt") return Operator::less;
  return bad_request("\"" + std::string(name) + "\" is not a valid label selector operator");
}

// `is_listed` searches the requirement's values, which are sorted only within a selector.
template <class IsListed>
bool satisfies(const Requirement& r, const Value& labels, IsListed is_listed) {
  const Value* label = labels.find(r.key);
  switch (r.op) {
    case Operator::in:
      return label != nullptr && is_listed(label->as_string());
    case Operator::not_in:
      return label == nullptr || !is_listed(label->as_string());
    case Operator::exists:
      return label != nullptr;
    case Operator::not_exists:
      return label == nullptr;
    case Operator::greater:
    case Operator::less:
      break;
  }
  if (label == nullptr || r.values.size() != 1) return false;
  const auto actual = to_int(label->as_string());
  const auto bound = to_int(r.values[0]);
  if (!actual || !bound) return false;
  return r.op == Operator::greater ? *actual > *bound : *actual < *bound;
}

}  // namespace

Result<void> LabelSelector::check(const Requirement& r) {
  constexpr std::size_t kMaxProblems = 16;
  std::vector<std::string> problems;
  const auto key_errors = label_key_errors(r.key);
  if (!key_errors.empty())
    problems.push_back(invalid_value_message("key", r.key, join(key_errors, "; ")));
  const auto report_values = [&](std::string_view reason) {
    Value values = Value::array();
    for (const std::string& v : r.values) values.push_back(v);
    problems.push_back(invalid_value_message("values", values, reason));
  };
  const auto value_path = [](std::size_t i) { return fmt::format("values[{}]", i); };
  switch (r.op) {
    case Operator::in:
    case Operator::not_in:
      if (r.values.empty()) {
        report_values("for 'in', 'notin' operators, values set can't be empty");
      }
      break;
    case Operator::exists:
    case Operator::not_exists:
      if (!r.values.empty())
        report_values("values set must be empty for exists and does not exist");
      break;
    case Operator::greater:
    case Operator::less:
      if (r.values.size() != 1) {
        report_values("for 'Gt', 'Lt' operators, exactly one value is required");
      }
      for (std::size_t i = 0; i < r.values.size() && problems.size() < kMaxProblems; ++i) {
        if (to_int(r.values[i])) continue;
        problems.push_back(invalid_value_message(
            value_path(i), r.values[i], "for 'Gt', 'Lt' operators, the value must be an integer"));
      }
      break;
  }
  for (std::size_t i = 0; i < r.values.size() && problems.size() < kMaxProblems; ++i) {
    const auto errors = label_value_errors(r.values[i]);
    if (errors.empty()) continue;
    problems.push_back(
        invalid_value_message(value_path(i) + "[" + r.key + "]", r.values[i], join(errors, "; ")));
  }
  return aggregate(problems);
}

Result<LabelSelector> LabelSelector::parse(std::string_view text) {
  LabelSelector selector;
  SKIFF_TRY(std::vector<Requirement> parsed, Parser(text).parse());
  for (Requirement& r : parsed) selector.add(std::move(r));
  return selector;
}

Result<Requirement> LabelSelector::requirement(const Value& expression) {
  const metav1::LabelSelectorRequirement given(expression);
  Requirement r;
  r.key = given.key();
  SKIFF_TRY(r.op, operator_of(given.operator_()));
  for (const auto& value : given.values()) r.values.push_back(value);
  SKIFF_CHECK(check(r));
  return r;
}

Result<LabelSelector> LabelSelector::from(const Value& selector) {
  LabelSelector out;
  if (selector.is_null()) {
    out.selects_nothing_ = true;
    return out;
  }
  if (!selector.is_object()) return bad_request("a label selector must be an object");
  const metav1::LabelSelector given(selector);
  for (const auto [key, value] : given.match_labels()) {
    Requirement r{std::string(key), Operator::in, {value}};
    SKIFF_CHECK(check(r));
    out.requirements_.push_back(std::move(r));
  }
  for (const auto expression : given.match_expressions()) {
    const auto& op = expression.operator_();
    if (op == "Gt" || op == "Lt") {  // only node selectors compare
      return bad_request("\"" + op + "\" is not a valid label selector operator");
    }
    SKIFF_TRY(Requirement r, requirement(expression.json()));
    out.add(std::move(r));
  }
  std::ranges::stable_sort(out.requirements_, {}, &Requirement::key);
  return out;
}

LabelSelector LabelSelector::from_map(const Value& labels) {
  LabelSelector out;
  for (const Member& m : labels.members()) {
    out.requirements_.push_back({m.name, Operator::in, {m.value.as_string()}});
  }
  std::ranges::stable_sort(out.requirements_, {}, &Requirement::key);
  return out;
}

bool LabelSelector::matches(const Requirement& r, const Value& labels) {
  return satisfies(r, labels, [&](std::string_view value) { return contains(r.values, value); });
}

bool LabelSelector::matches(const Value& labels) const {
  if (selects_nothing_) return false;
  return std::ranges::all_of(requirements_, [&](const Requirement& r) {
    return satisfies(r, labels, [&](std::string_view value) {
      return std::binary_search(r.values.begin(), r.values.end(), value,
                                std::less<std::string_view>());
    });
  });
}

void LabelSelector::add(Requirement r) {
  std::ranges::sort(r.values);
  requirements_.push_back(std::move(r));
}

std::string LabelSelector::to_string() const {
  std::string out;
  for (const Requirement& r : requirements_) {
    if (!out.empty()) out += ',';
    if (r.op == Operator::not_exists) out += '!';
    out += r.key;
    if (r.op == Operator::exists || r.op == Operator::not_exists) continue;
    const bool in = r.op == Operator::in;
    if (r.op == Operator::greater || r.op == Operator::less) {
      out.append(r.op == Operator::greater ? ">" : "<").append(join(r.values, ","));
    } else if (r.values.size() == 1) {
      out.append(in ? "=" : "!=").append(r.values[0]);
    } else {
      out += (in ? " in (" : " notin (") + join(r.values, ",") + ")";
    }
  }
  return out;
}

}  // namespace skiff::api
