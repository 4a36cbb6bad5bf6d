// Validates admission webhook configurations, admission policies and their bindings.
#include <set>

#include "formats/openapi.hpp"
#include "skiff/api/cel.hpp"
#include "skiff/api/cel_types.hpp"
#include "skiff/api/views/admissionregistration.hpp"
#include "skiff/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void validate_webhook_client(FieldErrors& errors, const Path& path, const Value& config) {
  bool url = !config["url"].is_null();
  bool service = config["service"].is_object();
  if (url == service) return errors.required(path, "exactly one of url or service is required");
  if (url && !lower(config["url"].as_string()).starts_with("https://"))
    errors.invalid(child(path, "url"), config["url"],
                   "'https' is the only allowed URL scheme; desired format: https://host[/path]");
  const std::string& text = config["url"].as_string();
  const std::size_t host_end = text.find('/', std::string_view("https://").size());
  if (text.find_first_of("?#") != std::string::npos || text.find('@') < host_end)
    errors.invalid(child(path, "url"), text,
                   "a user, a query or a fragment are not permitted in the URL");
  if (url && std::min(host_end, text.size()) == std::string_view("https://").size())
    errors.invalid(child(path, "url"), text, "host must be specified");
  const std::string& below = config["service"]["path"].as_string();
  if (below.empty()) return;
  const Path here = child(path, "service.path");
  if (!below.starts_with('/')) return errors.invalid(here, below, "must start with a '/'");
  for (std::string_view rest = std::string_view(below).substr(1); !rest.empty();)
    add_error(errors, here, below, dns1123_subdomain_errors(next_token(rest, '/')));
}

// A list must not name what one of its wildcards already covers.
void check_rule_resources(FieldErrors& errors, const Path& path, const Value& resources) {
  std::set<std::string> earlier;
  bool ends_with_plain = false;  // as upstream, only the last resource without a slash counts
  for (std::size_t i = 0; i < resources.size(); ++i) {
    const std::string& name = resources[i].as_string();
    const std::size_t slash = name.find('/');
    if (slash == std::string::npos)
      ends_with_plain = name != "*";
    else if (earlier.contains(name.substr(0, slash) + "/*") ||
             earlier.contains("*" + name.substr(slash)))
      errors.invalid(at(path, i), name, "is covered by an earlier wildcard");
    earlier.insert(name);
  }
  if ((earlier.contains("*/*") && resources.size() > 1) ||
      (earlier.contains("*") && ends_with_plain))
    errors.invalid(path, resources, "must not specify resources that a wildcard covers");
}

void check_rule(FieldErrors& errors, const Path& path, const Value& rule) {
  for (const char* list : {"operations", "apiGroups", "apiVersions", "resources"})
    if (rule[list].empty()) errors.required(child(path, list));
  for (const char* list : {"apiVersions", "resources"})
    if (has_item(rule[list], ""))
      errors.required(child(path, list), "must not contain empty entries");
  check_lone_wildcard(errors, child(path, "operations"), rule["operations"], "operations");
  check_lone_wildcard(errors, child(path, "apiGroups"), rule["apiGroups"], "API groups");
  check_lone_wildcard(errors, child(path, "apiVersions"), rule["apiVersions"], "API versions");
  check_rule_resources(errors, child(path, "resources"), rule["resources"]);
  check_unique(errors, child(path, "resourceNames"), rule["resourceNames"]);
}

using ResultKind = cel::Type::Kind;

// Object types are unknown until request time, so only definite type mismatches are rejected.
void check_result_type(FieldErrors& errors, const Path& path, const Value& expression,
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
  if (wanted != ResultKind::dyn) check_result_type(errors, path, expression, variables, wanted);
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
  constexpr std::size_t kMaxMatchConditions = 64;
  if (conditions.size() > kMaxMatchConditions)
    errors.too_many(path, conditions.size(), kMaxMatchConditions);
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
    check_unique(s.errors, child(here, "admissionReviewVersions"), versions);
    for (std::size_t i = 0; i < versions.size(); ++i)
      check_text(s.errors, at(child(here, "admissionReviewVersions"), i), versions[i],
                 dns1035_label_errors);
    check_match_conditions(s.errors, child(here, "matchConditions"), hook["matchConditions"],
                           request_variables());
  }
}

// Checks the expressions of one policy, each against the variables that were declared before it.
class PolicyExpressions {
 public:
  PolicyExpressions(FieldErrors& errors, std::set<std::string> names)
      : errors_(errors), names_(std::move(names)) {
    declared_->kind = ResultKind::object;
    declared_->name = "kubernetes.variables";
    for (const std::string& name : names_) types_.emplace(name, cel::plain_type(ResultKind::dyn));
    types_["variables"] = declared_;
  }

  void check(const Path& path, const std::string& text, ResultKind wanted = ResultKind::dyn) const {
    check_expression(errors_, path, text, names_, wanted);
    const auto checked = cel::check(text, types_);
    if (!checked && checked.error().reason == cel::kUndefinedField)
      errors_.invalid(path, text, "compilation failed: " + checked.error().message);
  }

  void declare(const Path& path, admissionregistrationv1::Variable variable) {
    const std::string& name = variable.name();
    if (!name.empty() && !matches_regex("^[_a-zA-Z][_a-zA-Z0-9]*$", name))
      errors_.invalid(child(path, "name"), name, "must be a valid CEL identifier");
    check(child(path, "expression"), variable.expression());
    declared_->fields.emplace(name, cel::plain_type(ResultKind::dyn));
  }

 private:
  FieldErrors& errors_;
  std::set<std::string> names_;
  std::shared_ptr<cel::Type> declared_ = std::make_shared<cel::Type>();
  cel::Variables types_;
};

// What both kinds of policy have. `names` are the kind's own CEL variables.
PolicyExpressions check_policy(const Subject& s, std::set<std::string> names) {
  const auto spec = admissionregistrationv1::ValidatingAdmissionPolicy(s.doc).spec();
  names.insert(request_variables().begin(), request_variables().end());
  names.insert("namespaceObject");
  if (spec.has_param_kind()) names.insert("params");
  if (spec.has_match_constraints() && spec.match_constraints().resource_rules().empty())
    s.errors.required("spec.matchConstraints.resourceRules");
  check_match_conditions(s.errors, "spec.matchConditions", spec.match_conditions().json(), names);
  names.insert("variables");
  PolicyExpressions expressions(s.errors, std::move(names));
  for (std::size_t i = 0; i < spec.variables().size(); ++i)
    expressions.declare(at("spec.variables", i), spec.variables()[i]);
  return expressions;
}

void check_validating_policy(const Subject& s) {
  constexpr std::size_t kMaxAuditAnnotations = 20, kMaxValueExpression = 5 * 1024;
  const admissionregistrationv1::ValidatingAdmissionPolicy policy(s.doc);
  const auto validations = policy.spec().validations();
  const auto annotations = policy.spec().audit_annotations();
  if (validations.empty() && annotations.empty())
    s.errors.required("spec.validations",
                      "validations or auditAnnotations must contain at least one item");
  const PolicyExpressions expressions = check_policy(s, {});
  for (std::size_t i = 0; i < validations.size(); ++i) {
    const Path here = at("spec.validations", i);
    expressions.check(child(here, "expression"), validations[i].expression(), ResultKind::boolean);
    if (const std::string& text = validations[i].message_expression(); !text.empty())
      expressions.check(child(here, "messageExpression"), text, ResultKind::string);
    const std::string& message = validations[i].message();
    const std::string_view line = trim(message);
    if (line.empty() != message.empty() || line.find_first_of("\r\n") != std::string_view::npos)
      s.errors.invalid(child(here, "message"), message, "must be one line that is not blank");
  }
  check_max_items(s.errors, "spec.auditAnnotations", annotations.json(), kMaxAuditAnnotations);
  check_unique(s.errors, "spec.auditAnnotations", annotations.json(), "key");
  for (std::size_t i = 0; i < annotations.size(); ++i) {
    const Path here = at("spec.auditAnnotations", i);
    // The audit log has the key after the policy's name.
    add_error(s.errors, child(here, "key"), annotations[i].key(),
              label_key_errors(policy.metadata().name() + "/" + annotations[i].key()));
    const std::string& text = annotations[i].value_expression();
    check_max_bytes(s.errors, child(here, "valueExpression"), trim(text), kMaxValueExpression);
    expressions.check(child(here, "valueExpression"), text, ResultKind::string);
  }
}

// An object that is being deleted cannot be mutated.
void check_mutated_operations(FieldErrors& errors, const Path& path, const Value& match) {
  for (const auto rule : admissionregistrationv1::MatchResources(match).resource_rules())
    if (has_item(rule.operations().json(), "DELETE"))
      errors.not_supported(child(path, "resourceRules.operations"), "DELETE",
                           {"*", "CONNECT", "CREATE", "UPDATE"});
}

void check_mutating_policy(const Subject& s) {
  const auto spec = admissionregistrationv1::MutatingAdmissionPolicy(s.doc).spec();
  const PolicyExpressions expressions = check_policy(s, {"Object", "JSONPatch"});
  check_mutated_operations(s.errors, "spec.matchConstraints", spec.match_constraints().json());
  for (std::size_t i = 0; i < spec.mutations().size(); ++i) {
    const admissionregistrationv1::Mutation mutation = spec.mutations()[i];
    const Path here = at("spec.mutations", i);
    const bool json = mutation.patch_type().str() == "JSONPatch";
    const char* field = json ? "jsonPatch" : "applyConfiguration";
    const char* other = json ? "applyConfiguration" : "jsonPatch";
    expressions.check(child(child(here, field), "expression"),
                      mutation.json()[field]["expression"].as_string());
    if (mutation.json().has(other))
      s.errors.forbidden(child(here, other), "may not be set with this patchType");
  }
}

void check_mutating_binding(const Subject& s) {
  check_mutated_operations(s.errors, "spec.matchResources", s.doc["spec"]["matchResources"]);
}

void check_param_kind(FieldErrors& errors, const Path& path, const Value& part) {
  const admissionregistrationv1::ParamKind param(part);
  if (!param.kind().empty())
    add_error(errors, child(path, "kind"), param.kind(), dns1035_label_errors(lower(param.kind())));
  const std::string& text = param.api_version();
  if (text.empty()) return;
  const std::size_t version = text.find('/') + 1;  // 0 without a group
  add_error(errors, child(path, "apiVersion"), text, dns1035_label_errors(text.substr(version)));
  if (version > 1)
    add_error(errors, child(path, "apiVersion"), text,
              dns1123_subdomain_errors(text.substr(0, version - 1)));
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
    {"io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicy", check_validating_policy},
    {"io.k8s.api.admissionregistration.v1.MutatingAdmissionPolicy", check_mutating_policy},
    {"io.k8s.api.admissionregistration.v1.MutatingAdmissionPolicyBinding", check_mutating_binding},
};

constexpr PartRule kPartRules[] = {
    {"io.k8s.api.admissionregistration.v1.WebhookClientConfig", validate_webhook_client},
    {"io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.WebhookClientConfig",
     validate_webhook_client},
    {"io.k8s.api.admissionregistration.v1.RuleWithOperations", check_rule},
    {"io.k8s.api.admissionregistration.v1.NamedRuleWithOperations", check_rule},
    {"io.k8s.api.admissionregistration.v1.ParamRef", check_param_ref},
    {"io.k8s.api.admissionregistration.v1.ParamKind", check_param_kind},
    {"io.k8s.api.admissionregistration.v1.ValidatingAdmissionPolicyBindingSpec", check_actions},
};

}  // namespace

std::span<const KindRule> admission_rules() { return kAdmissionRules; }
std::span<const PartRule> admission_part_rules() { return kPartRules; }

}  // namespace skiff::api
