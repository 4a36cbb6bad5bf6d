// Validates admission webhook configurations, admission policies and their bindings.
#include <set>

#include "skiff/api/cel.hpp"
#include "skiff/api/cel_types.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void validate_webhook_client(FieldErrors& errors, const Path& path, const Value& config) {
  bool url = !config["url"].is_null();
  bool service = config["service"].is_object();
  if (url == service) return errors.required(path, "exactly one of url or service is required");
  if (url && !config["url"].as_string().starts_with("https://"))
    errors.invalid(child(path, "url"), config["url"],
                   "'https' is the only allowed URL scheme; desired format: https://host[/path]");
  const std::string& text = config["url"].as_string();
  const std::size_t host_end = text.find('/', std::string_view("https://").size());
  if (text.find_first_of("?#") != std::string::npos || text.find('@') < host_end)
    errors.invalid(child(path, "url"), text,
                   "a user, a query or a fragment are not permitted in the URL");
  const std::string& below = config["service"]["path"].as_string();
  if (!below.empty() && !below.starts_with('/'))
    errors.invalid(child(path, "service.path"), below, "must start with a '/'");
}

void check_rule(FieldErrors& errors, const Path& path, const Value& rule) {
  for (const char* list : {"operations", "apiGroups", "apiVersions", "resources"})
    if (rule[list].empty()) errors.required(child(path, list));
  for (const char* list : {"apiVersions", "resources"})
    if (has_item(rule[list], ""))
      errors.required(child(path, list), "must not contain empty entries");
  for (const auto& [list, others] :
       {std::pair("operations", "operations"), std::pair("apiGroups", "API groups"),
        std::pair("apiVersions", "API versions")})
    if (has_item(rule[list], "*") && rule[list].size() > 1)
      errors.invalid(child(path, list), rule[list],
                     std::string("if '*' is present, must not specify other ") + others);
  check_unique(errors, child(path, "resourceNames"), rule["resourceNames"]);
}

using ResultKind = cel::Type::Kind;

// Object types are unknown until request time, so only definite type mismatches are rejected.
void check_yield(FieldErrors& errors, const Path& path, const Value& expression,
                 const std::set<std::string>& variables, ResultKind wanted) {
  cel::Variables untyped;
  for (const std::string& name : variables) untyped.emplace(name, cel::plain_type(ResultKind::dyn));
  const auto checked = cel::check(expression.as_string(), untyped);
  const ResultKind got = checked ? checked->type->kind : ResultKind::dyn;
  if (got != ResultKind::dyn && got != ResultKind::null && got != wanted)
    errors.invalid(path, expression,
                   "must evaluate to " + cel::plain_type(wanted)->text() + " but got " +
                       checked->type->text());
}

void check_expression(FieldErrors& errors, const Path& path, const Value& expression,
                      const std::set<std::string>& variables, ResultKind wanted = ResultKind::dyn) {
  const std::string& text = expression.as_string();
  if (text.find_first_not_of(" \t\r\n") == std::string::npos) return errors.required(path);
  if (const auto program = cel::Program::compile(text, variables); !program)
    errors.invalid(path, expression, "compilation failed: " + program.error().message);
  if (wanted != ResultKind::dyn) check_yield(errors, path, expression, variables, wanted);
}

void check_match_conditions(FieldErrors& errors, const Path& path, const Value& conditions,
                            const std::set<std::string>& variables) {
  std::size_t index = 0;
  std::set<std::string_view> names;
  for (const Value& c : conditions.items()) {
    const Path here = at(path, index++);
    if (c["name"].as_string().empty()) errors.required(child(here, "name"));
    if (!names.insert(c["name"].as_string()).second)
      errors.duplicate(child(here, "name"), c["name"]);
    check_expression(errors, child(here, "expression"), c["expression"], variables,
                     ResultKind::boolean);
  }
  constexpr std::size_t kMax = 64;
  if (conditions.size() > kMax) errors.too_many(path, conditions.size(), kMax);
}

const std::set<std::string>& request_variables() {
  static const std::set<std::string> names = {"object", "oldObject", "request", "authorizer"};
  return names;
}

void check_webhooks(const Subject& s) {
  std::set<std::string_view> names;
  std::size_t index = 0;
  for (const Value& hook : s.doc["webhooks"].items()) {
    Path here = at("webhooks", index++);
    const Value& name = hook["name"];
    const std::string& text = name.as_string();
    if (!text.empty()) {
      check_text(s.errors, child(here, "name"), name, dns1123_subdomain_errors);
      if (text.find('.') == text.rfind('.'))
        s.errors.invalid(child(here, "name"), name,
                         "should be a domain with at least three segments separated by dots");
      if (!names.insert(text).second) s.errors.duplicate(child(here, "name"), name);
    }
    const Value& versions = hook["admissionReviewVersions"];
    if (!versions.empty() && !has_item(versions, "v1") && !has_item(versions, "v1beta1"))
      s.errors.invalid(child(here, "admissionReviewVersions"), versions,
                       "must include at least one of v1, v1beta1");
    check_match_conditions(s.errors, child(here, "matchConditions"), hook["matchConditions"],
                           request_variables());
  }
}

// Both sorts of admission policies.
void check_policy(const Subject& s) {
  const Value& spec = s.doc["spec"];
  std::set<std::string> variables = request_variables();
  variables.insert({"variables", "namespaceObject"});
  if (spec["paramKind"].is_object()) variables.insert("params");
  if (s.resource.kind == "MutatingAdmissionPolicy")
    variables.insert({"Object", "JSONPatch"});
  else if (spec["validations"].empty() && spec["auditAnnotations"].empty())
    s.errors.required("spec.validations",
                      "validations or auditAnnotations must contain at least one item");
  if (spec.has("matchConstraints") && spec["matchConstraints"]["resourceRules"].empty())
    s.errors.required("spec.matchConstraints.resourceRules");
  std::set<std::string> conditions = variables;
  conditions.erase("variables");
  check_match_conditions(s.errors, "spec.matchConditions", spec["matchConditions"], conditions);
  std::size_t index = 0;
  for (const Value& v : spec["variables"].items())
    check_expression(s.errors, child(at("spec.variables", index++), "expression"), v["expression"],
                     variables);
  index = 0;
  for (const Value& v : spec["validations"].items()) {
    const Path here = at("spec.validations", index++);
    check_expression(s.errors, child(here, "expression"), v["expression"], variables,
                     ResultKind::boolean);
    if (!v["messageExpression"].as_string().empty())
      check_expression(s.errors, child(here, "messageExpression"), v["messageExpression"],
                       variables, ResultKind::string);
  }
  index = 0;
  check_unique(s.errors, "spec.auditAnnotations", spec["auditAnnotations"], "key");
  for (const Value& note : spec["auditAnnotations"].items())
    check_expression(s.errors, child(at("spec.auditAnnotations", index++), "valueExpression"),
                     note["valueExpression"], variables, ResultKind::string);
  index = 0;
  for (const Value& m : spec["mutations"].items()) {
    const Path here = at("spec.mutations", index++);
    const char* field =
        m["patchType"].as_string() == "JSONPatch" ? "jsonPatch" : "applyConfiguration";
    check_expression(s.errors, child(here, std::string(field) + ".expression"),
                     m[field]["expression"], variables);
  }
}

void check_param_ref(FieldErrors& errors, const Path& path, const Value& ref) {
  if (ref.has("name") && ref.has("selector"))
    errors.forbidden(child(path, "name"), "name and selector are mutually exclusive");
  if (!ref.has("name") && !ref.has("selector"))
    errors.required(path, "one of name or selector must be specified");
}

void check_actions(FieldErrors& errors, const Path& path, const Value& spec) {
  const Path here = child(path, "validationActions");
  const Value& actions = spec["validationActions"];
  check_unique(errors, here, actions);
  if (has_item(actions, "Deny") && has_item(actions, "Warn"))
    errors.invalid(here, actions, "must not contain both Deny and Warn");
}

constexpr KindRule kAdmissionRules[] = {
    {"io.k8s.api.admissionregistration.v1.ValidatingWebhookConfiguration", check_webhooks},
    {"io.k8s.api.admissionregistration.v1.MutatingWebhookConfiguration", check_webhooks},
    {"io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicy", check_policy},
    {"io.k8s.api.admissionregistration.v1.MutatingAdmissionPolicy", check_policy},
};

constexpr PartRule kPartRules[] = {
    {"io.k8s.api.admissionregistration.v1.WebhookClientConfig", validate_webhook_client},
    {"io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.WebhookClientConfig",
     validate_webhook_client},
    {"io.k8s.api.admissionregistration.v1.RuleWithOperations", check_rule},
    {"io.k8s.api.admissionregistration.v1.NamedRuleWithOperations", check_rule},
    {"io.k8s.api.admissionregistration.v1.ParamRef", check_param_ref},
    {"io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicyBindingSpec", check_actions},
};

}  // namespace

std::span<const KindRule> admission_rules() { return kAdmissionRules; }
std::span<const PartRule> admission_part_rules() { return kPartRules; }

}  // namespace skiff::api
