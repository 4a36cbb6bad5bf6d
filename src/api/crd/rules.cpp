#include "crd/rules.hpp"

#include <unordered_map>

#include "crd/custom.hpp"
#include "field_path.hpp"
#include "skiff/api/cel.hpp"
#include "skiff/api/cel_types.hpp"
#include "skiff/api/views/apiextensions.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::custom {
namespace {

using apiextensionsv1::JSONSchemaProps;
using apiextensionsv1::ValidationRule;
using cel::Program;
using cel::TypePtr;

constexpr std::size_t kMaxPrograms = 8192;
constexpr std::size_t kMaxProgramBytes = 1U << 20U;  // of source text

const std::set<std::string>& variables() {
  static const std::set<std::string> names = {"self", "oldSelf"};
  return names;
}

// Returns the program from a per-thread cache.
const Result<Program>& compiled(const std::string& text) {
  static thread_local std::unordered_map<std::string, Result<Program>> known;
  constexpr std::size_t kWorkPerParsedByte = 32;
  charge_visit(text.size());
  if (const auto at = known.find(text); at != known.end()) return at->second;
  charge_visit(kWorkPerParsedByte * text.size());
  static thread_local std::size_t bytes = 0;
  if (known.size() >= kMaxPrograms || bytes > kMaxProgramBytes) {
    known.clear();
    bytes = 0;
  }
  bytes += text.size();
  return known.emplace(text, Program::compile(text, variables())).first->second;
}

cel::Variables rule_variables(const TypePtr& self, bool optional_old_self) {
  return {{"self", self}, {"oldSelf", optional_old_self ? cel::optional_type(self) : self}};
}

std::string_view type_of(const Value& schema) {
  const String& type = JSONSchemaProps(schema).type();
  return type.empty() ? std::string_view("object") : std::string_view(type);
}

// Removes the first name from a rule's fieldPath: `.name`, or `['name']` with backslash escapes.
std::optional<std::string> next_path_step(std::string_view& rest) {
  constexpr std::string_view kLetters = "abfnrtv'\\", kEscaped = "\a\b\f\n\r\t\v'\\";
  if (rest.starts_with('.') && rest.size() > 1) {
    const std::string name(rest.substr(1, rest.find_first_of(".[]", 2) - 1));
    rest.remove_prefix(1 + name.size());
    return name;
  }
  if (!rest.starts_with("['")) return std::nullopt;
  std::string name;
  for (rest.remove_prefix(2); rest.size() > 2 && rest[0] != '\''; rest.remove_prefix(1)) {
    const bool is_escape = rest[0] == '\\';
    if (is_escape) rest.remove_prefix(1);
    if (is_escape && kLetters.find(rest[0]) == kLetters.npos) return std::nullopt;
    name += is_escape ? kEscaped[kLetters.find(rest[0])] : rest[0];
  }
  if (!rest.starts_with("']")) return std::nullopt;
  rest.remove_prefix(2);
  return name;
}

// Returns a rule's fieldPath as errors show it, or nothing unless `schema` has that field.
std::optional<Path> resolve_field_path(std::string_view text, const Value* schema) {
  Path out;
  while (!text.empty()) {
    const auto name = next_path_step(text);
    if (!name) return std::nullopt;
    const Value& properties = JSONSchemaProps(*schema).properties().json();
    const Value& values = JSONSchemaProps(*schema).additional_properties();
    schema = !properties.empty() ? properties.find(*name) : values.is_null() ? nullptr : &values;
    if (!schema) return std::nullopt;
    out = properties.empty() ? key(out, *name) : out.empty() ? *name : out + "." + *name;
  }
  return out;
}

class RuleWalk {
 public:
  RuleWalk(FieldErrors& errors, std::uint64_t& budget) : errors_(errors), budget_(budget) {}

  // `unchanged`: an enclosing list with uncorrelatable elements is unchanged.
  void walk(const Value& schema, const Value& value, const Value* old, const std::string& path,
            bool unchanged) {
    if (value.is_null()) return;
    charge_visit(path.size() / 8);
    if (old && old->is_null()) old = nullptr;
    for (const ValidationRule rule : JSONSchemaProps(schema).x_kubernetes_validations()) {
      if (budget_exceeded_) break;
      check(rule, {schema, value, old, path, unchanged});
    }
    for (const Member& m : value.members()) {
      const Value* member_schema = schema_of_member(schema, m.name);
      if (!member_schema) continue;
      if (m.value.empty() && JSONSchemaProps(*member_schema).x_kubernetes_validations().empty())
        continue;
      const std::string_view name = m.name;
      const std::string here = JSONSchemaProps(schema).properties().contains(name)
                                   ? (path + '.').append(name)
                                   : key(path, name);
      walk(*member_schema, m.value, old ? old->find(name) : nullptr, here, unchanged);
    }
    if (const Value& items = JSONSchemaProps(schema).items(); !items.is_null()) {
      unchanged = unchanged || (old && *old == value);
      std::size_t index = 0;
      const OldItemIndex old_items(schema, old);
      for (const Value& item : value.items()) {
        walk(items, item, old_items.find(item), at(path, index++), unchanged);
      }
    }
  }

 private:
  struct WalkFrame {
    const Value& schema;
    const Value& value;
    const Value* old;
    const std::string& path;  // with a leading dot
    bool unchanged;
  };

  void check(ValidationRule rule, const WalkFrame& at) {
    const Result<Program>& program = compiled(rule.rule());
    const auto report_error = [&](std::string reason) {
      errors_.invalid(field_path(at.path), type_of(at.schema), std::move(reason));
    };
    if (!program) return report_error("rule compile error: " + program.error().message);
    // Transition rules skip new values unless optionalOldSelf is set.
    const bool transition = program->uses("oldSelf"), optional = rule.optional_old_self();
    if (transition && !at.old && !optional) return;
    cel::Bindings bindings;
    bindings.schema = &at.schema;
    bindings.documents["self"] = &at.value;
    bindings.documents["oldSelf"] = at.old;
    if (optional) bindings.optional.insert("oldSelf");
    const auto result = evaluate(*program, bindings, at.path.empty());
    if (result && result->as_bool()) return;
    LoopAllowance::charge(SIZE_MAX);  // the work on a failure is not counted
    if (!result) return report_error(evaluation_error(rule, result.error()));
    Cause cause = cause_of(rule, at, message_of(rule, bindings, at.path.empty()));
    // Ratcheting (KEP-4008): an unchanged value may violate a newer rule.
    const bool is_type_meta = at.path == ".apiVersion" || at.path == ".kind";
    if (!transition && !is_type_meta &&
        (at.unchanged || is_unchanged(at.schema, at.value, at.old))) {
      return errors_.warn(cause.field + ": " + cause.message);
    }
    errors_.add(cause.reason, std::move(cause.field), std::move(cause.message));
  }

  // Cached programs serve every schema, so the few that need its types are compiled again.
  Result<Value> evaluate(const Program& program, const cel::Bindings& bindings, bool is_root) {
    if (!program.depends_on_types()) return program.evaluate(bindings, budget_);
    const bool optional = !bindings.optional.empty();
    const auto [at, is_new] =
        typed_.try_emplace({bindings.schema, program.text(), optional}, program);
    if (is_new) {
      charge_visit(bindings.schema->footprint());
      const TypePtr self =
          cel::type_of_schema(*bindings.schema, is_root || is_embedded(*bindings.schema));
      if (!self) return program.evaluate(bindings, budget_);
      if (auto checked = cel::check(program.text(), rule_variables(self, optional)))
        at->second = std::move(checked->program);
    }
    return at->second.evaluate(bindings, budget_);
  }

  std::string evaluation_error(ValidationRule rule, const Error& error) {
    const std::string name(trim(rule.message().empty() ? rule.rule() : rule.message()));
    const std::string quoted = "'" + error.message + "': ";
    budget_exceeded_ = error.code == Code::too_large;
    if (budget_exceeded_ && budget_ == 0)
      return "validation failed due to running out of cost budget, no further validation rules "
             "will be run";
    if (budget_exceeded_)
      return quoted +
             "no further validation rules will be run due to call cost exceeds limit for rule: " +
             name;
    if (error.reason == cel::kNoOverload)
      return quoted +
             "call arguments did not match a supported operator, function or macro signature for "
             "rule: " +
             name;
    return error.message + " evaluating rule: " + name;
  }

  std::string message_of(ValidationRule rule, cel::Bindings bindings, bool is_root) {
    // As upstream, oldSelf is never an optional here, although it is type-checked as one.
    bindings.optional.clear();
    if (!bindings.documents["oldSelf"]) bindings.documents.erase("oldSelf");
    const String& expression = rule.message_expression();
    if (!expression.empty()) {
      const Result<Program>& program = compiled(expression);
      const auto result = program ? evaluate(*program, bindings, is_root) : program.error();
      budget_exceeded_ = !result && result.error().code == Code::too_large;
      if (budget_exceeded_)
        return "messageExpression evaluation failed due to running out of cost budget, no further "
               "validation rules will be run";
      if (std::string text = cel::as_message(result); !text.empty()) return text;
    }
    const std::string message(trim(rule.message()));
    return message.empty() ? "failed rule: " + std::string(trim(rule.rule())) : message;
  }

  static std::string field_path(const std::string& path) {
    if (path.empty()) return "<nil>";
    return path.substr(path.starts_with('.') ? 1 : 0);
  }

  static Cause cause_of(ValidationRule rule, const WalkFrame& at, const std::string& detail) {
    const Path inner = resolve_field_path(rule.field_path(), &at.schema).value_or("");
    Cause out{std::string(rule.reason().json().as_string_or("FieldValueInvalid")), "",
              field_path(inner.empty() ? at.path : at.path + "." + inner)};
    const std::string value =
        at.value.is_object() || at.value.is_array() ? "" : ": " + to_json(at.value);
    out.message = "Invalid value" + value + ": " + detail;
    if (out.reason == "FieldValueRequired") out.message = "Required value: " + detail;
    if (out.reason == "FieldValueForbidden") out.message = "Forbidden: " + detail;
    if (out.reason == "FieldValueDuplicate") out.message = "Duplicate value" + value;
    return out;
  }

  FieldErrors& errors_;
  std::uint64_t& budget_;
  bool budget_exceeded_ = false;
  // By schema, text, and whether oldSelf is optional.
  std::map<std::tuple<const Value*, std::string, bool>, Program> typed_;
};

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
    if (!self) {
      return errors_.forbidden(child(path, "x-kubernetes-validations"),
                               "rules need a value whose schema has a type");
    }
    std::size_t index = 0;
    for (const ValidationRule rule : JSONSchemaProps(schema).x_kubernetes_validations()) {
      const Path here = at(child(path, "x-kubernetes-validations"), index++);
      const cel::Variables variables = rule_variables(self, rule.optional_old_self());
      const std::uint64_t cardinality =
          frame.cardinality.value_or(kMaxRequestBytes / (self->min_bytes + 1));
      check_texts(here, rule, schema);
      check_rule(child(here, "rule"), rule, variables, cardinality);
      check_message_expression(child(here, "messageExpression"), rule, variables);
      check_old_self(here, rule, frame);
    }
  }

  void check_texts(const Path& path, ValidationRule rule, const Value& schema) {
    const String &message = rule.message(), &field = rule.field_path();
    if (!message.empty() && trim(message).empty())
      errors_.invalid(child(path, "message"), message, "must be non-empty if specified");
    if (field.find('\n') != std::string::npos || !resolve_field_path(field, &schema))
      errors_.invalid(child(path, "fieldPath"), field, "must be a valid path");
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
    const String& text = rule.message_expression();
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
    const String& text = rule.rule();
    const auto& program = compiled(text);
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

void check_rules(const std::string& path, const Value& rules, FieldErrors& errors) {
  std::size_t index = 0;
  for (const ValidationRule rule : ListView<ValidationRule>(rules)) {
    const std::string here = fmt::format("{}[{}]", path, index++);
    const String& text = rule.rule();
    const String& message = rule.message();
    if (text.view().find_first_not_of(" \t\r\n") == std::string::npos) {
      errors.required(here + ".rule", "rule is not specified");
      continue;
    }
    if (trim(text).find('\n') != std::string::npos && message.empty()) {
      errors.required(here + ".message", "message must be specified if rule contains line breaks");
    }
    if (trim(message).find('\n') != std::string::npos) {
      errors.invalid(here + ".message", message, "must not contain line breaks");
    }
    for (const auto& [field, expression] :
         {std::pair("rule", text), std::pair("messageExpression", rule.message_expression())}) {
      if (expression.empty()) continue;
      if (const auto& program = compiled(expression); !program) {
        errors.invalid(here + "." + field, rule.json(),
                       "compilation failed: " + program.error().message);
      }
    }
  }
}

void validate_rules(const Value& schema, const Value& doc, const Value* old, FieldErrors& errors,
                    std::uint64_t& budget) {
  RuleWalk(errors, budget).walk(schema, doc, old, "", false);
}

void check_rule_types(const std::string& path, const Value& schema, FieldErrors& errors) {
  RuleChecker checker(errors);
  RuleChecker::WalkFrame root;
  root.root = true;
  checker.walk(path, schema, root);
  checker.check_total_cost(path);
}

}  // namespace skiff::api::custom
