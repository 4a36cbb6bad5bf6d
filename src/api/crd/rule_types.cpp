#include "crd/rule_types.hpp"

#include "crd/custom.hpp"
#include "field_path.hpp"
#include "skiff/api/cel.hpp"
#include "skiff/api/cel_types.hpp"
#include "skiff/api/views/apiextensions.hpp"

namespace skiff::api::custom {
namespace {

using apiextensionsv1::JSONSchemaProps;
using apiextensionsv1::ValidationRule;
using cel::TypePtr;

constexpr std::uint64_t kRuleLimit = 10'000'000;     // total cost of one rule
constexpr std::uint64_t kSchemaLimit = 100'000'000;  // total cost of all rules
constexpr std::uint64_t kMaxRequestBytes = 3 * 1024 * 1024;

std::uint64_t product(std::uint64_t a, std::uint64_t b) {
  return b != 0 && a > UINT64_MAX / b ? UINT64_MAX : a * b;
}

std::string cost_exceeded_message(std::string_view what, std::uint64_t cost, std::uint64_t limit) {
  const double factor = static_cast<double>(cost) / static_cast<double>(limit);
  const std::string text =
      factor > 100 ? "more than 100x" : fmt::format("{:.{}f}x", factor, factor < 1.5 ? 6 : 1);
  return std::string(what) + " exceeds budget by factor of " + text +
         " (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where "
         "arrays, maps, and strings are declared)";
}

class RuleChecker {
 public:
  explicit RuleChecker(FieldErrors& errors) : errors_(errors) {}

  // A schema position: its maximum cardinality (nullopt: unbounded) and the first ancestor whose
  // old and new values cannot be correlated.
  struct WalkFrame {
    std::optional<std::uint64_t> cardinality = 1;
    Path uncorrelatable_path;
    bool root = false;
  };

  void walk(const Path& path, const Value& schema, const WalkFrame& frame) {
    const JSONSchemaProps props(schema);
    if (!props.x_kubernetes_validations().empty()) check_schema_rules(path, schema, frame);
    for (const Member& m : props.properties().members()) {
      WalkFrame inner = frame;
      inner.root = is_embedded(m.value);
      walk(key(child(path, "properties"), m.name), m.value, inner);
    }
    if (const Value& values = props.additional_properties(); values.is_object()) {
      WalkFrame inner = element_frame(frame, props.has_max_properties(), props.max_properties());
      inner.root = is_embedded(values);
      walk(child(path, "additionalProperties"), values, inner);
    }
    if (const Value& items = props.items(); items.is_object()) {
      WalkFrame inner = element_frame(frame, props.has_max_items(), props.max_items());
      inner.root = is_embedded(items);
      const bool correlatable = props.x_kubernetes_list_type() == "map";
      if (!correlatable && inner.uncorrelatable_path.empty()) inner.uncorrelatable_path = path;
      walk(child(path, "items"), items, inner);
    }
  }

  void check_total_cost(const Path& path) {
    if (total_ <= kSchemaLimit) return;
    std::stable_sort(expensive_.begin(), expensive_.end(),
                     [](const auto& a, const auto& b) { return a.second > b.second; });
    constexpr std::size_t kMaxReported = 4;
    for (std::size_t i = 0; i < std::min(expensive_.size(), kMaxReported); ++i) {
      errors_.forbidden(expensive_[i].first,
                        "contributed to estimated rule cost total exceeding cost limit for entire "
                        "OpenAPIv3 schema");
    }
    errors_.forbidden(
        path, cost_exceeded_message("x-kubernetes-validations estimated rule cost total for "
                                    "entire OpenAPIv3 schema",
                                    total_, kSchemaLimit));
  }

 private:
  static WalkFrame element_frame(const WalkFrame& frame, bool has_limit, std::int64_t limit) {
    WalkFrame out = frame;
    if (!has_limit) {
      out.cardinality.reset();
    } else if (out.cardinality) {
      out.cardinality =
          product(*out.cardinality, static_cast<std::uint64_t>(std::max<std::int64_t>(limit, 0)));
    }
    return out;
  }

  void record_cost(const Path& path, std::uint64_t cost) {
    total_ = total_ > UINT64_MAX - cost ? UINT64_MAX : total_ + cost;
    if (cost >= kSchemaLimit / 100) expensive_.emplace_back(path, cost);
  }

  void check_schema_rules(const Path& path, const Value& schema, const WalkFrame& frame) {
    const TypePtr self = cel::type_of_schema(schema, frame.root);
    if (!self) return;  // rules on untyped values cannot be checked
    std::size_t index = 0;
    for (const ValidationRule rule : JSONSchemaProps(schema).x_kubernetes_validations()) {
      const Path here = at(child(path, "x-kubernetes-validations"), index++);
      const bool optional = rule.optional_old_self();
      cel::Variables variables{{"self", self}};
      variables.emplace("oldSelf", optional ? cel::optional_type(self) : self);
      const std::uint64_t cardinality =
          frame.cardinality.value_or(kMaxRequestBytes / (self->min_bytes + 1));
      check_rule(child(here, "rule"), rule, variables, cardinality);
      check_message_expression(child(here, "messageExpression"), rule, variables);
      check_old_self(here, rule, frame);
    }
  }

  void check_rule(const Path& path, ValidationRule rule, const cel::Variables& variables,
                  std::uint64_t cardinality) {
    const auto checked = cel::check(rule.rule(), variables);
    if (!checked) {
      return errors_.invalid(path, rule.json(), "compilation failed: " + checked.error().message);
    }
    if (checked->type->kind != cel::Type::Kind::boolean) {
      return errors_.invalid(path, rule.json(), "cel expression must evaluate to a bool");
    }
    const std::uint64_t cost = product(checked->max_cost, cardinality);
    if (cost > kRuleLimit) {
      errors_.forbidden(path, cost_exceeded_message("estimated rule cost", cost, kRuleLimit));
    }
    record_cost(path, cost);
  }

  void check_message_expression(const Path& path, ValidationRule rule,
                                const cel::Variables& variables) {
    const std::string& text = rule.message_expression();
    if (text.empty()) return;
    const auto checked = cel::check(text, variables);
    if (!checked) {
      return errors_.invalid(path, rule.json(),
                             "messageExpression compilation failed: " + checked.error().message);
    }
    if (checked->type->kind != cel::Type::Kind::string) {
      return errors_.invalid(path, rule.json(), "messageExpression must evaluate to a string");
    }
    if (checked->max_cost > kRuleLimit) {
      errors_.forbidden(path, cost_exceeded_message("estimated messageExpression cost",
                                                    checked->max_cost, kRuleLimit));
    }
    record_cost(path, checked->max_cost);
  }

  void check_old_self(const Path& path, ValidationRule rule, const WalkFrame& frame) {
    const std::string& text = rule.rule();
    const auto program = cel::Program::compile(text, {"self", "oldSelf"});
    if (!program) return;
    if (program->uses("oldSelf")) {
      if (frame.uncorrelatable_path.empty()) return;
      errors_.invalid(child(path, "rule"), text,
                      "oldSelf cannot be used on the uncorrelatable portion of the schema within " +
                          frame.uncorrelatable_path);
    } else if (rule.has_optional_old_self()) {
      errors_.invalid(child(path, "optionalOldSelf"), rule.optional_old_self(),
                      "may not be set if oldSelf is not used in rule");
    }
  }

  FieldErrors& errors_;
  std::uint64_t total_ = 0;
  std::vector<std::pair<Path, std::uint64_t>> expensive_;
};

}  // namespace

void check_rule_types(const std::string& path, const Value& schema, FieldErrors& errors) {
  RuleChecker checker(errors);
  RuleChecker::WalkFrame root;
  root.root = true;
  checker.walk(path, schema, root);
  checker.check_total_cost(path);
}

}  // namespace skiff::api::custom
