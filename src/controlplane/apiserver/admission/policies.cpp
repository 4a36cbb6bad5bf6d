#include "admission/policies.hpp"

#include <ranges>

#include "admission/admission_review.hpp"
#include "common/status.hpp"
#include "skiff/api/apply.hpp"
#include "skiff/api/apply_checks.hpp"
#include "skiff/api/editors/admission.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/api/views/admissionregistration.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/lib/base/loop_allowance.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

namespace admissionregistrationv1 = api::admissionregistrationv1;
namespace metav1 = api::metav1;

using api::Value;
using api::cel::Program;
using registry::AdmissionRequest;

constexpr std::string_view kPolicyKeyPrefix = kAdmissionKeyPrefix;
constexpr const char* kBindingError = "failed to configure binding: ";
// The result of a mutation is not an object of its kind. This fails whatever the failurePolicy is.
constexpr ErrorReason kInvalidMutation{"InvalidMutation"};

std::string_view resource_in(std::string_view key) {
  key.remove_prefix(kPolicyKeyPrefix.size());
  return key.substr(0, key.find('/'));
}

std::set<std::string> variables_of(admissionregistrationv1::ValidatingAdmissionPolicySpec spec) {
  std::set<std::string> out = {"object",    "oldObject",       "request", "authorizer",
                               "variables", "namespaceObject", "Object",  "JSONPatch"};
  if (spec.has_param_kind()) out.insert("params");
  return out;
}

auto is_operation(std::string_view op) {
  return [op](const Value& operation) {
    return api::admissionv1::PatchOperation(operation).op() == op;
  };
}

// A failed test operation means that the patch does not apply to this object.
Result<Value> patched_unless_test_fails(const Value& object, const Value& patch) {
  if (!patch.is_array()) return Error{Code::invalid, "type mismatch: a JSON patch must be a list"};
  Value next = object;
  const Result<void> done = api::json_patch(next, patch);
  if (done) return next;
  const auto operations = patch.items();
  if (done.error().code != Code::too_large &&
      std::ranges::any_of(operations, is_operation("test"))) {
    // Each call copies the object, so the operation that failed is found by bisection.
    const auto applies_up_to = [&](std::size_t last) {
      Value copy = object, prefix = Value::array();
      for (std::size_t i = 0; i <= last; ++i) prefix.push_back(operations[i]);
      return api::json_patch(copy, prefix).has_value();
    };
    const auto indices = std::views::iota(std::size_t{0}, operations.size() - 1);
    const std::size_t failed = *std::ranges::partition_point(indices, applies_up_to);
    if (is_operation("test")(operations[failed])) return object;
  }
  return annotate(done.error(), "JSON Patch");
}

Result<Value> mutated(const VersionedAttributes& versioned, Value change, bool json_patch) {
  if (json_patch) return patched_unless_test_fails(as_sent(versioned.object), change);
  Value next = versioned.object;
  const Value managed_fields = extract_managed_fields(next);
  if (!change.is_object())
    return Error{Code::invalid, "type mismatch: an apply configuration must be an Object"};
  api::edit<metav1::PartialObjectMetadata>(change)
      .set_api_version(metav1::PartialObjectMetadata(next).api_version())
      .set_kind(metav1::PartialObjectMetadata(next).kind());
  api::FieldWrite write;
  write.type = versioned.resource->type;
  write.kind = metav1::PartialObjectMetadata(next).kind();
  for (const api::Subresource& sub : versioned.resource->subresources) {
    if (sub.type && sub.kind == write.kind) write.type = sub.type;
  }
  if (const auto atomic = api::atomic_fields(*write.type, change); !atomic.empty()) {
    return Error{Code::invalid,
                 "invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: " +
                     join(atomic, ", ")};
  }
  write.api_version = metav1::PartialObjectMetadata(next).api_version();
  write.manager = "policy";
  write.now = "1970-01-01T00:00:00Z";  // managedFields was computed before admission
  SKIFF_TRY(api::Applied applied, api::apply_configuration(write, &next, "", change, true));
  insert_managed_fields(applied.document, managed_fields);
  return std::move(applied.document);
}

// Changes nothing if a LoopAllowance stops it.
Result<void> apply_mutation(VersionedAttributes& versioned, const Value& change, bool json_patch) {
  constexpr std::size_t kWorkPerByte = 4;
  const bool amplifies = std::ranges::any_of(change.items(), is_operation("copy"));
  LoopAllowance::charge(
      amplifies ? SIZE_MAX : kWorkPerByte * (versioned.object.footprint() + change.footprint()));
  SKIFF_TRY(Value next, mutated(versioned, change, json_patch));
  using enum VersionedAttributes::UnknownFields;
  const Result<void> accepted =
      versioned.accept_mutation(std::move(next), json_patch ? refuse : drop);
  if (accepted) return {};
  Error error = accepted.error().reason == kNamespaceChanged
                    ? accepted.error()
                    : registry::internal_error(accepted.error().message);
  error.reason = kInvalidMutation;
  return error;
}

}  // namespace

// Validation rejects a policy whose expressions do not compile, so none is skipped here.
Policies::Policy Policies::compile(const Value& doc, bool mutating) {
  // The fields that both kinds share are read through the first view.
  const auto spec = admissionregistrationv1::ValidatingAdmissionPolicy(doc).spec();
  const auto mutating_spec = admissionregistrationv1::MutatingAdmissionPolicy(doc).spec();
  const std::set<std::string> variables = variables_of(spec);
  const auto program = [&](std::string_view text) {
    auto compiled = Program::compile(text, variables);
    return compiled ? std::optional<Program>(std::move(*compiled)) : std::nullopt;
  };
  Policy p;
  p.name = api::object_meta(doc).name();
  p.mutating = mutating;
  p.fails_closed = spec.failure_policy() != admissionregistrationv1::FailurePolicyType::kIgnore;
  p.reinvoke_if_needed = mutating_spec.reinvocation_policy() ==
                         admissionregistrationv1::ReinvocationPolicyType::kIfNeeded;
  p.param_api_version = spec.param_kind().api_version();
  p.param_kind = spec.param_kind().kind();
  const auto match = spec.match_constraints();
  p.rules = WriteRule::parse(match.resource_rules());
  p.excluded = WriteRule::parse(match.exclude_resource_rules());
  p.set_match_criteria(match.match_policy(), match.namespace_selector(), match.object_selector());
  for (const auto c : spec.match_conditions()) {
    if (auto compiled = program(c.expression())) p.conditions.push_back(std::move(*compiled));
  }
  for (const auto v : spec.variables()) {
    if (auto compiled = program(v.expression())) {
      p.variables.push_back({v.name(), std::move(*compiled)});
    }
  }
  for (const auto v : spec.validations()) {
    auto compiled = program(v.expression());
    if (!compiled) continue;
    Validation one{std::move(*compiled), v.message(), std::nullopt, v.reason().str()};
    if (!v.message_expression().empty()) {
      one.message_program = program(v.message_expression());
    }
    p.validations.push_back(std::move(one));
  }
  for (const auto a : spec.audit_annotations()) {
    if (auto compiled = program(a.value_expression()))
      p.audit_annotations.push_back({a.key(), std::move(*compiled)});
  }
  for (const auto m : mutating_spec.mutations()) {
    const bool patch = m.patch_type() == admissionregistrationv1::MutationPatchType::kJSONPatch;
    auto compiled =
        program(patch ? m.json_patch().expression() : m.apply_configuration().expression());
    if (compiled) p.mutations.push_back({std::move(*compiled), patch});
  }
  return p;
}

void Policies::apply(const store::Item& item, bool erased) {
  const std::string_view resource = resource_in(item.key);
  const bool mutating = resource.starts_with("mutating");
  const bool binding = resource.ends_with("policybindings");
  if (!binding && !resource.ends_with("policies")) return;
  policies_.erase(item.key);
  bindings_.erase(item.key);
  if (erased) return;
  const auto parsed = registry::parse_item(item);
  if (!parsed) return;
  if (!binding) {
    policies_.emplace(item.key, std::make_shared<const Policy>(compile(*parsed, mutating)));
    return;
  }
  // A mutating binding lacks only validationActions.
  const auto spec = admissionregistrationv1::ValidatingAdmissionPolicyBinding(*parsed).spec();
  Binding b;
  b.name = api::object_meta(*parsed).name();
  b.policy = spec.policy_name();
  b.mutating = mutating;
  const auto match = spec.match_resources();
  b.rules = WriteRule::parse(match.resource_rules());
  if (b.rules.empty())
    b.rules.push_back({{"*"}, {"*"}, {"*"}, {"*/*"}});  // all that the policy names
  b.excluded = WriteRule::parse(match.exclude_resource_rules());
  b.set_match_criteria(match.match_policy(), match.namespace_selector(), match.object_selector());
  b.param_ref = spec.param_ref().json();
  b.actions = spec.validation_actions().json();
  bindings_.emplace(item.key, std::make_shared<const Binding>(std::move(b)));
}

void Policies::refresh() {
  const auto clear = [&] {
    policies_.clear();
    bindings_.clear();
  };
  mirror_.catch_up(clear, [&](const store::Item& item, bool erased) { apply(item, erased); });
}

bool Policies::may_match(registry::Operation operation, const registry::Target& target) {
  refresh();
  if (bindings_.empty() || !target.resource || is_exempt_from_policies(*target.resource))
    return false;
  return std::any_of(policies_.begin(), policies_.end(), [&](const auto& p) {
    return p.second->may_match(operation, target, registry_.catalog());
  });
}

Result<api::ResourcePtr> Policies::parameter_resource(const Policy& policy) const {
  if (policy.param_kind.empty()) return api::ResourcePtr();
  SKIFF_TRY(const api::GroupVersion gv, api::GroupVersion::parse(policy.param_api_version));
  api::ResourcePtr resource =
      registry_.catalog().find_kind(gv.group, gv.version, policy.param_kind);
  if (resource) return resource;
  return Error{Code::internal, "failed to find resource referenced by paramKind: '" +
                                   policy.param_api_version + ", Kind=" + policy.param_kind + "'"};
}

// Returns the binding's parameter objects, or a single null if there is no paramKind or paramRef.
Task<Result<std::vector<api::ObjectPtr>>> Policies::parameters(
    const BoundPolicy* bound, const AdmissionRequest* request) const {
  const Policy& policy = *bound->policy;
  const Binding& binding = *bound->binding;
  std::vector<api::ObjectPtr> out;
  if (policy.param_kind.empty() || binding.param_ref.is_null()) {
    out.push_back(nullptr);
    co_return out;
  }
  SKIFF_CO_TRY(const api::ResourcePtr resource, parameter_resource(policy));
  const admissionregistrationv1::ParamRef ref(binding.param_ref);
  std::string ns = ref.namespace_();
  if (ns.empty() && resource->namespaced) ns = namespace_name_of(*request);
  if (ns.empty() == resource->namespaced) {
    const std::string reason =
        ns.empty() ? "cannot use namespaced paramRef in policy binding that matches cluster-scoped "
                     "resources"
                   : "paramRef.namespace must not be provided for a cluster-scoped `paramKind`";
    co_return Error{Code::internal, reason};
  }
  registry::ListOptions options;
  if (!ref.name().empty()) {
    api::FieldSelector named;
    named.add({"metadata.name", true, ref.name()});
    options.field_selector = named.to_string();
  } else if (ref.has_selector()) {
    SKIFF_CO_TRY(const auto selector, api::LabelSelector::from(ref.selector().json()));
    options.label_selector = selector.to_string();
  }
  if (!ref.name().empty() || ref.has_selector()) {
    const registry::Target target{resource, ns, "", ""};
    SKIFF_CO_TRY(const auto found, co_await registry_.fetch_list(target, std::move(options),
                                                                 registry::Consistency::local));
    for (const registry::ItemPtr& item : found.items) out.push_back(registry::object_of(item));
  }
  if (out.empty() && ref.parameter_not_found_action() !=
                         admissionregistrationv1::ParameterNotFoundActionType::kAllow) {
    co_return Error{Code::internal,
                    "no params found for policy binding with `Deny` parameterNotFoundAction"};
  }
  co_return out;
}

std::string Policies::BoundPolicy::description() const {
  return (policy->mutating ? "policy '" : "ValidatingAdmissionPolicy '") + policy->name +
         (binding ? "' with binding '" + binding->name + "'" : "'");
}

Error Policies::BoundPolicy::denial(const AdmissionRequest& request, Code code,
                                    const std::string& reason) const {
  Error error = rejection(request, code, description() + " denied request: " + reason);
  if (!policy->mutating) return error;
  // Upstream's status for a mutating policy is 403, whatever the reason is.
  error.message = error.details->causes.front().message;
  return with_status(std::move(error), http_status(Code::forbidden), status_reason(code));
}

// Like matching_policies(), but without parameters, and also with errors that are to be ignored.
std::vector<Policies::BoundPolicy> Policies::matching_bindings(const AdmissionRequest& request,
                                                               bool mutating) {
  refresh();
  std::vector<BoundPolicy> out;
  for (const auto& [policy_key, policy] : policies_) {
    if (policy->mutating != mutating) continue;
    Result<api::ResourcePtr> matched = policy->matched_resource(registry_, request);
    if (matched && !*matched) continue;
    if (const auto kind = parameter_resource(*policy); !kind) matched = kind.error();
    for (const auto& [binding_key, binding] : bindings_) {
      if (binding->mutating != mutating || binding->policy != policy->name) continue;
      if (!matched) {
        out.push_back(
            {policy, {}, {}, {}, "failed to configure policy: " + matched.error().message});
        break;
      }
      const auto bound = binding->matched_resource(registry_, request);
      if (!bound) {
        out.push_back({policy, binding, {}, {}, kBindingError + bound.error().message});
      } else if (*bound) {
        out.push_back({policy, binding, *matched});
      }
    }
  }
  return out;
}

Task<std::vector<Policies::BoundPolicy>> Policies::matching_policies(
    const AdmissionRequest* request, bool mutating) {
  // A copy, because the policies may change while parameters are converted.
  std::vector<BoundPolicy> matching = matching_bindings(*request, mutating);
  std::vector<BoundPolicy> out;
  for (BoundPolicy& bound : matching) {
    bool fails_closed = bound.policy->fails_closed;
    if (bound.configuration_error.empty()) {
      const auto params = co_await parameters(&bound, request);
      if (params) {
        for (const api::ObjectPtr& p : *params) out.emplace_back(bound).params = p;
        continue;
      }
      bound.configuration_error = kBindingError + params.error().message;
      // A user can cause a lack of memory, which upstream does not know as a failure.
      fails_closed = fails_closed || params.error().code == Code::too_many_requests;
    }
    if (fails_closed) out.push_back(std::move(bound));
  }
  co_return out;
}

Task<Result<bool>> Policies::apply_mutations(const BoundPolicy* bound,
                                             VersionedAttributes* versioned,
                                             RequestExpressions* expressions) {
  const Policy& policy = *bound->policy;
  expressions->set("params", bound->params ? &bound->params->root() : nullptr);
  expressions->set_variables(policy.variables);
  SKIFF_CO_TRY(const bool matches, co_await expressions->all_match(&policy.conditions));
  if (!matches) co_return false;
  for (const Mutation& m : policy.mutations) {
    expressions->set_variables(policy.variables);  // the mutation before has changed the object
    expressions->start_budget();
    const Result<Value> change = co_await expressions->evaluate(&m.program);
    Result<void> done;
    if (change) {
      co_await expressions->run([&] { done = apply_mutation(*versioned, *change, m.json_patch); });
    } else {
      done = change.error();
    }
    if (!done && (policy.fails_closed || done.error().reason == kInvalidMutation))
      co_return done.error();
  }
  co_return true;
}

Task<Result<void>> Policies::mutate(const AdmissionRequest* request, ReinvocationState* rounds) {
  if (!request->object) co_return Result<void>();
  const std::vector<BoundPolicy> matching = co_await matching_policies(request, true);
  for (const BoundPolicy& bound : matching) {
    if (!bound.configuration_error.empty())
      co_return bound.denial(*request, Code::forbidden, bound.configuration_error);
  }
  AdmissionPacer pacer(registry_.pacer());
  bool any_applied = false;
  for (const BoundPolicy& bound : matching) {
    const std::string id = bound.description() + (bound.params ? bound.params->uid() : "");
    if (!rounds->should_run(id)) continue;
    co_await pacer.account_copies(request);
    SKIFF_CO_TRY(VersionedAttributes versioned,
                 co_await converter_.versioned_attributes(bound.resource, request));
    const Value before = versioned.object;
    RequestExpressions expressions(registry_, authorizer_, versioned, *request, pacer);
    const Result<bool> applied = co_await apply_mutations(&bound, &versioned, &expressions);
    SKIFF_CO_CHECK(expressions.status());
    if (!applied && applied.error().reason == kInvalidMutation) co_return applied.error();
    if (!applied && bound.policy->fails_closed)
      co_return bound.denial(*request, Code::invalid, applied.error().message);
    if (!applied || !*applied) continue;
    any_applied = true;
    if (versioned.object != before) {
      SKIFF_CO_CHECK(co_await converter_.convert_back(std::move(versioned), request));
      rounds->record_change();
    }
    if (bound.policy->reinvoke_if_needed) rounds->request_reinvocation(id);
  }
  // As upstream, a policy that allows reinvocation runs again even if nothing else has changed.
  if (any_applied && rounds->round() == 0) rounds->record_change();
  co_return Result<void>();
}

// The combined decisions of all validating policies for one request.
struct Policies::PolicyDecisions {
  const AdmissionRequest& request;
  AdmissionMetrics& metrics;
  Result<void> result;  // the first denial
  Value failures;       // as upstream, only the first of a binding with the action Audit
  std::map<std::string, std::vector<std::string>> annotations;

  void deny(const BoundPolicy& bound, Code code, const std::string& reason) {
    if (result) result = bound.denial(request, code, reason);
  }

  void fail(const BoundPolicy& bound, std::size_t index, Code code, const std::string& reason) {
    using admissionregistrationv1::ValidationAction;
    const api::ListView<ValidationAction> actions(bound.binding->actions);
    for (const auto action : actions) {
      metrics.record_failed_check(bound.policy->name, bound.binding->name, lower(action.str()));
      if (action == ValidationAction::kDeny) deny(bound, code, reason);
      if (action == ValidationAction::kWarn)
        request.context->warn("Validation failed for " + bound.description() + ": " + reason);
      if (action != ValidationAction::kAudit || !failures.empty()) continue;
      api::edit<api::admissionv1::ValidationFailure>(failures.push_back(Value()))
          .set_message(reason)
          .set_policy(bound.policy->name)
          .set_binding(bound.binding->name)
          .set_expression_index(index)
          .set_validation_actions(actions);
    }
  }

  void annotate(const std::string& key, std::string_view value) {
    constexpr std::size_t kMax = 10 * 1024;
    value = trim(value).substr(0, kMax);
    while (!api::is_utf8(value)) value.remove_suffix(1);
    if (!value.empty() && std::ranges::count(annotations[key], value) == 0)
      annotations[key].emplace_back(value);
  }

  void publish() const {
    for (const auto& [key, values] : annotations)
      request.context->annotate(key, join(values, ", "));
    if (failures.empty()) return;
    request.context->annotate("validation.policy.admission.k8s.io/validation_failure",
                              api::to_json(failures));
  }
};

Task<void> Policies::run_validations(const BoundPolicy* bound, RequestExpressions* expressions,
                                     PolicyDecisions* decisions) {
  const Policy& policy = *bound->policy;
  // These errors replace all other results of the policy.
  const auto give_up = [&](const Error& error) {
    if (policy.fails_closed) decisions->fail(*bound, 0, Code::invalid, error.message);
  };
  expressions->set("params", bound->params ? &bound->params->root() : nullptr);
  expressions->set_variables(policy.variables);
  const auto matches = co_await expressions->all_match(&policy.conditions);
  if (!matches) co_return give_up(matches.error());
  if (!*matches) co_return;
  expressions->set_variables(policy.variables);  // the conditions had no namespaceObject
  expressions->start_budget();
  std::vector<std::pair<std::size_t, Error>> failures;  // by the index of the validation
  for (std::size_t i = 0; i < policy.validations.size(); ++i) {
    const Validation& v = policy.validations[i];
    const auto valid = co_await expressions->evaluate(&v.program);
    if (!valid && expressions->is_out_of_budget()) co_return give_up(valid.error());
    if (!valid && policy.fails_closed) failures.push_back({i, invalid(valid.error().message)});
    if (!valid || valid->as_bool()) continue;
    std::string reason;
    if (v.message_program) {
      const auto message = co_await expressions->evaluate_message(&*v.message_program);
      if (!message && expressions->is_out_of_budget())
        co_return give_up(annotate(message.error(), "failed messageExpression"));
      reason = api::cel::as_message(message);
    }
    if (reason.empty()) reason = trim(v.message);
    if (reason.empty()) reason = "failed expression: " + std::string(trim(v.program.text()));
    failures.push_back({i, Error{code_of_reason(v.reason, Code::invalid), std::move(reason)}});
  }
  expressions->start_budget();
  std::vector<Result<Value>> values;
  for (const api::cel::Variable& annotation : policy.audit_annotations) {
    Result<Value> value = co_await expressions->evaluate(&annotation.program);
    if (!value && expressions->is_out_of_budget()) co_return give_up(value.error());
    values.push_back(std::move(value));
  }
  for (const auto& [index, error] : failures)
    decisions->fail(*bound, index, error.code, error.message);
  for (std::size_t i = 0; i < values.size(); ++i) {
    if (values[i]) {
      decisions->annotate(policy.name + "/" + policy.audit_annotations[i].name,
                          values[i]->as_string());
    } else if (policy.fails_closed) {
      decisions->deny(*bound, Code::invalid, values[i].error().message);
    }
  }
}

Task<Result<void>> Policies::validate(const AdmissionRequest* request) {
  const std::vector<BoundPolicy> matching = co_await matching_policies(request, false);
  PolicyDecisions decisions{*request, metrics_};
  VersionedAttributes versioned;
  AdmissionPacer pacer(registry_.pacer());
  for (const BoundPolicy& bound : matching) {
    if (!bound.configuration_error.empty()) {
      decisions.deny(bound, Code::invalid, bound.configuration_error);
      continue;
    }
    if (versioned.resource.get() != bound.resource.get()) {
      co_await pacer.account_copies(request);
      SKIFF_CO_TRY(versioned, co_await converter_.versioned_attributes(bound.resource, request));
    }
    RequestExpressions expressions(registry_, authorizer_, versioned, *request, pacer);
    co_await run_validations(&bound, &expressions, &decisions);
    SKIFF_CO_CHECK(expressions.status());
  }
  decisions.publish();
  co_return decisions.result;
}

}  // namespace skiff::apiserver
