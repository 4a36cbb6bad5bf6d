#include "validation/admission_expressions.hpp"

#include "cel/check.hpp"
#include "cel/data.hpp"
#include "formats/openapi.hpp"
#include "skiff/api/cel_types.hpp"
#include "skiff/api/views/admissionregistration.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api {
namespace {

// Checks the expressions of one object, each against the variables that were declared before it.
class AdmissionExpressions {
 public:
  explicit AdmissionExpressions(FieldErrors& errors) : errors_(errors) {}

  void webhooks(const Value& doc) {
    const admissionregistrationv1::ValidatingWebhookConfiguration configuration(doc);
    for (const auto& [here, webhook] : elements("webhooks", configuration.webhooks()))
      match_conditions(child(here, "matchConditions"), webhook.match_conditions());
  }

  void validating_policy(const Value& doc) {
    const auto spec = admissionregistrationv1::ValidatingAdmissionPolicy(doc).spec();
    policy(spec);
    if (spec.variables().empty()) undeclare("variables");
    for (const auto& [here, v] : elements("spec.validations", spec.validations()))
      expression(child(here, "expression"), v.expression(), {bool_});
    for (const auto& [here, a] : elements("spec.auditAnnotations", spec.audit_annotations()))
      expression(child(here, "valueExpression"), a.value_expression(),
                 {string_, cel::plain_type(cel::Type::Kind::null)});
    undeclare("authorizer");
    for (const auto& [here, v] : elements("spec.validations", spec.validations()))
      if (!v.message_expression().empty())
        expression(child(here, "messageExpression"), v.message_expression(), {string_});
  }

  void mutating_policy(const Value& doc) {
    using PatchType = admissionregistrationv1::MutationPatchType;
    stored_names_.insert({"Object", "JSONPatch"});
    policy(admissionregistrationv1::ValidatingAdmissionPolicy(doc).spec());
    extension_ = cel::Extension::mutation;
    const auto spec = admissionregistrationv1::MutatingAdmissionPolicy(doc).spec();
    for (const auto& [here, mutation] : elements("spec.mutations", spec.mutations())) {
      if (mutation.patch_type() == PatchType::kJSONPatch)
        expression(child(here, "jsonPatch.expression"), mutation.json_patch().expression(),
                   {cel::container_type(cel::Type::Kind::list, {cel::json_patch_type()})});
      else
        expression(child(here, "applyConfiguration.expression"),
                   mutation.apply_configuration().expression(), {cel::object_type("Object")});
    }
  }

 private:
  void undeclare(const std::string& variable) { types_.erase(variable); }

  // Returns the type of the result, which must be one of `allowed` unless that is empty.
  cel::TypePtr expression(const Path& path, const std::string& text,
                          std::initializer_list<cel::TypePtr> allowed) {
    const cel::TypePtr unknown = cel::plain_type(cel::Type::Kind::dyn);
    if (trim(text).empty()) {
      errors_.required(path);
      return unknown;
    }
    const auto checked = cel::check(text, types_, extension_);
    if (!checked) {
      // An update may keep an error, so that must not hide a new one that prevents evaluation.
      const auto stored = cel::Program::compile(text, stored_names_);
      const bool hidden =
          !stored && checked.error().message.find(stored.error().message) == std::string::npos;
      const Error& error = hidden ? stored.error() : checked.error();
      errors_.invalid(path, text, "compilation failed: " + error.message);
      return unknown;
    }
    const auto fits = [&](const auto& t) { return cel::expect_result(*checked, *t).has_value(); };
    if (!std::empty(allowed) && std::ranges::none_of(allowed, fits))
      errors_.invalid(path, text, cel::expect_result(*checked, **allowed.begin()).error().message);
    if (extension_ == cel::Extension::mutation) warn_of_type_names(path, text);
    return checked->type;
  }

  // Upstream accepts such a policy too, and only fails its evaluations.
  void warn_of_type_names(const Path& path, const std::string& text) {
    const auto parsed = cel::parse(text);
    if (!parsed) return;
    if (const auto named = cel::validate_type_names(*parsed->root); !named)
      errors_.warn(path + ": " + named.error().message + ", or the mutation fails");
  }

  void match_conditions(const Path& path,
                        ListView<admissionregistrationv1::MatchCondition> conditions) {
    for (const auto& [here, condition] : elements(path, conditions)) {
      check_optional_text(errors_, child(here, "name"), condition.name(), label_key_errors);
      expression(child(here, "expression"), condition.expression(), {bool_});
    }
  }

  // The fields that both kinds of policy have.
  void policy(admissionregistrationv1::ValidatingAdmissionPolicySpec spec) {
    if (spec.has_param_kind()) {
      types_.emplace("params", cel::plain_type(cel::Type::Kind::dyn));
      stored_names_.insert("params");
    }
    match_conditions("spec.matchConditions", spec.match_conditions());
    const auto declared = std::make_shared<cel::Type>(*cel::object_type("kubernetes.variables"));
    types_.emplace("variables", declared);
    stored_names_.insert("variables");
    for (const auto& [here, variable] : elements("spec.variables", spec.variables())) {
      const auto& name = variable.name();
      const bool is_reserved = cel::is_keyword(name) || cel::is_reserved_word(name);
      if (is_reserved || (!name.empty() && !matches_regex("^[_a-zA-Z][_a-zA-Z0-9]*$", name)))
        errors_.invalid(child(here, "name"), name, "must be a valid CEL identifier");
      const cel::TypePtr type = expression(child(here, "expression"), variable.expression(), {});
      declared->fields.insert_or_assign(name, cel::type_of_variable(type));
    }
  }

  FieldErrors& errors_;
  const cel::TypePtr bool_ = cel::plain_type(cel::Type::Kind::boolean);
  const cel::TypePtr string_ = cel::plain_type(cel::Type::Kind::string);
  cel::Variables types_ = cel::admission_variables();
  cel::Extension extension_ = cel::Extension::none;
  std::set<std::string> stored_names_ = {"object", "oldObject", "request", "namespaceObject",
                                         "authorizer"};
};

}  // namespace

void check_webhook_expressions(const Subject& s) { AdmissionExpressions(s.errors).webhooks(s.doc); }

void check_validating_expressions(const Subject& s) {
  AdmissionExpressions(s.errors).validating_policy(s.doc);
}

void check_mutating_expressions(const Subject& s) {
  AdmissionExpressions(s.errors).mutating_policy(s.doc);
}

}  // namespace skiff::api
