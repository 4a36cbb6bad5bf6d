#include "crd/rule_types.hpp"

#include <array>

#include "crd/custom.hpp"
#include "field_path.hpp"
#include "skiff/api/cel.hpp"
#include "skiff/api/cel_types.hpp"

namespace skiff::api::custom {
namespace {

using cel::Type;
using cel::TypePtr;

constexpr std::uint64_t kRuleLimit = 10'000'000;     // total cost of one rule
constexpr std::uint64_t kSchemaLimit = 100'000'000;  // total cost of all rules
constexpr std::uint64_t kRequest = 3 * 1024 * 1024;

std::uint64_t product(std::uint64_t a, std::uint64_t b) {
  return b != 0 && a > UINT64_MAX / b ? UINT64_MAX : a * b;
}

std::string cost_exceeded_error(std::string_view what, std::uint64_t cost, std::uint64_t limit) {
  const double factor = static_cast<double>(cost) / static_cast<double>(limit);
  std::array<char, 64> text{};
  if (factor > 100) {
    std::snprintf(text.data(), text.size(), "more than 100x");
  } else {
    std::snprintf(text.data(), text.size(), factor < 1.5 ? "%fx" : "%.1fx", factor);
  }
  return std::string(what) + " exceeds budget by factor of " + text.data() +
         " (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where "
         "arrays, maps, and strings are declared)";
}

class Walk {
 public:
  explicit Walk(FieldErrors& errors) : errors_(errors) {}

  // A schema position: its maximum cardinality (nullopt: unbounded) and the first ancestor whose
  // old and new values cannot be correlated.
  struct WalkFrame {
    std::optional<std::uint64_t> times = 1;
    Path unmatched;
    bool root = false;
  };

  void walk(const Path& path, const Value& schema, const WalkFrame& place) {
    if (!schema["x-kubernetes-validations"].empty()) rules(path, schema, place);
    const std::string& map_type = schema["x-kubernetes-map-type"].as_string();
    for (const Member& m : schema["properties"].members()) {
      WalkFrame below = place;
      below.root = is_embedded(m.value);
      if (map_type == "atomic" && below.unmatched.empty()) below.unmatched = path;
      walk(key(child(path, "properties"), m.name), m.value, below);
    }
    if (const Value& values = schema["additionalProperties"]; values.is_object()) {
      WalkFrame below = many(place, schema["maxProperties"]);
      below.root = is_embedded(values);
      if (map_type == "atomic" && below.unmatched.empty()) below.unmatched = path;
      walk(child(path, "additionalProperties"), values, below);
    }
    if (const Value& items = schema["items"]; items.is_object()) {
      WalkFrame below = many(place, schema["maxItems"]);
      below.root = is_embedded(items);
      const bool matched = schema["x-kubernetes-list-type"].as_string() == "map";
      if (!matched && below.unmatched.empty()) below.unmatched = path;
      walk(child(path, "items"), items, below);
    }
  }

  void total(const Path& path) {
    if (total_ <= kSchemaLimit) return;
    std::stable_sort(expensive_.begin(), expensive_.end(),
                     [](const auto& a, const auto& b) { return a.second > b.second; });
    constexpr std::size_t kMaxReported = 4;
    for (std::size_t i = 0; i < std::min(expensive_.size(), kMaxReported); ++i) {
      errors_.forbidden(expensive_[i].first,
                        "contributed to estimated rule cost total exceeding cost limit for entire "
                        "OpenAPIv3 schema");
    }
    errors_.forbidden(path,
                      cost_exceeded_error("x-kubernetes-validations estimated rule cost total for "
                                          "entire OpenAPIv3 schema",
                                          total_, kSchemaLimit));
  }

 private:
  static WalkFrame many(const WalkFrame& place, const Value& limit) {
    WalkFrame out = place;
    if (limit.is_null()) {
      out.times.reset();
    } else if (out.times) {
      out.times = product(*out.times,
                          static_cast<std::uint64_t>(std::max<std::int64_t>(limit.as_int(), 0)));
    }
    return out;
  }

  void observe(const Path& path, std::uint64_t cost) {
    total_ = total_ > UINT64_MAX - cost ? UINT64_MAX : total_ + cost;
    if (cost >= kSchemaLimit / 100) expensive_.emplace_back(path, cost);
  }

  void rules(const Path& path, const Value& schema, const WalkFrame& place) {
    const TypePtr self = cel::type_of_schema(schema, place.root);
    if (!self) return;  // rules on untyped values cannot be checked
    std::size_t index = 0;
    for (const Value& rule : schema["x-kubernetes-validations"].items()) {
      const Path here = at(child(path, "x-kubernetes-validations"), index++);
      const bool optional = rule["optionalOldSelf"].as_bool();
      cel::Variables variables{{"self", self}};
      variables.emplace("oldSelf", optional ? cel::optional_type(self) : self);
      const std::uint64_t times = place.times.value_or(kRequest / (self->min_bytes + 1));
      condition(child(here, "rule"), rule, variables, times);
      message(child(here, "messageExpression"), rule, variables);
      old_value(here, rule, place);
    }
  }

  void condition(const Path& path, const Value& rule, const cel::Variables& variables,
                 std::uint64_t times) {
    const auto checked = cel::check(rule["rule"].as_string(), variables);
    if (!checked) {
      return errors_.invalid(path, rule, "compilation failed: " + checked.error().message);
    }
    if (checked->type->kind != Type::Kind::boolean) {
      return errors_.invalid(path, rule, "cel expression must evaluate to a bool");
    }
    const std::uint64_t cost = product(checked->most, times);
    if (cost > kRuleLimit) {
      errors_.forbidden(path, cost_exceeded_error("estimated rule cost", cost, kRuleLimit));
    }
    observe(path, cost);
  }

  void message(const Path& path, const Value& rule, const cel::Variables& variables) {
    const std::string& text = rule["messageExpression"].as_string();
    if (text.empty()) return;
    const auto checked = cel::check(text, variables);
    if (!checked) {
      return errors_.invalid(path, rule,
                             "messageExpression compilation failed: " + checked.error().message);
    }
    if (checked->type->kind != Type::Kind::string) {
      return errors_.invalid(path, rule, "messageExpression must evaluate to a string");
    }
    if (checked->most > kRuleLimit) {
      errors_.forbidden(
          path, cost_exceeded_error("estimated messageExpression cost", checked->most, kRuleLimit));
    }
    observe(path, checked->most);
  }

  void old_value(const Path& path, const Value& rule, const WalkFrame& place) {
    const std::string& text = rule["rule"].as_string();
    const auto program = cel::Program::compile(text, {"self", "oldSelf"});
    if (!program) return;
    if (program->uses("oldSelf")) {
      if (place.unmatched.empty()) return;
      errors_.invalid(child(path, "rule"), text,
                      "oldSelf cannot be used on the uncorrelatable portion of the schema within " +
                          place.unmatched);
    } else if (!rule["optionalOldSelf"].is_null()) {
      errors_.invalid(child(path, "optionalOldSelf"), rule["optionalOldSelf"],
                      "may not be set if oldSelf is not used in rule");
    }
  }

  FieldErrors& errors_;
  std::uint64_t total_ = 0;
  std::vector<std::pair<Path, std::uint64_t>> expensive_;
};

}  // namespace

void check_rule_types(const std::string& path, const Value& schema, FieldErrors& errors) {
  Walk walk(errors);
  Walk::WalkFrame root;
  root.root = true;
  walk.walk(path, schema, root);
  walk.total(path);
}

}  // namespace skiff::api::custom
