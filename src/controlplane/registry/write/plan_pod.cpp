// The pod subresources binding and eviction.
#include "core/errors.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/policy.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/sharing.hpp"
#include "skiff/lib/base/budget.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"
#include "write/plan.hpp"

namespace skiff::registry {
namespace {

using api::corev1::Pod;
using api::policyv1::PodDisruptionBudget;

// Retry-After for a PDB that the controller has not processed yet. It is not sent for a denied
// eviction, because clients would retry automatically instead of reporting the error.
constexpr int kRetrySeconds = 10;
constexpr std::size_t kMaxDisruptedPods = 2000;
constexpr std::string_view kWouldViolate =
    "Cannot evict pod as it would violate the pod's disruption budget.";

const api::Resource& pods_resource() {
  static const api::Resource* found = api::find_resource("", "v1", "pods");
  return *found;
}

void set_true_condition(api::Editor<Pod> pod, std::string_view type, std::string_view reason,
                        std::string_view message, const std::string& now) {
  api::Document<api::corev1::PodCondition> condition;
  condition.edit()
      .set_type(type)
      .set_status("True")
      .set_last_transition_time(now)
      .set_reason(api::omit_empty(reason))
      .set_message(api::omit_empty(message));
  api::set_condition(pod.status(), std::move(condition));
}

Error cannot_bind(std::string_view pod, std::string_view reason) {
  return errors::conflict("", "pods/binding", pod, reason);
}

Error disruption_refused(std::string_view cause, int retry_after_seconds) {
  auto details = std::make_shared<ErrorDetails>();
  details->retry_after_seconds = retry_after_seconds;
  details->causes.push_back({"DisruptionBudget", std::string(cause), ""});
  return {Code::too_many_requests, std::string(kWouldViolate), std::move(details)};
}

Result<ItemPtr> find_pod(const Core& core, const Target& target, const std::string& name) {
  ItemPtr item = core.find("", "pods", target.ns, name);
  if (!item) return errors::not_found(pods_resource(), name);
  return item;
}

// Whether this Pod can be evicted without consuming the disruption budget.
bool is_exempt(PodDisruptionBudget budget, Pod pod) {
  using Policy = api::policyv1::UnhealthyPodEvictionPolicyType;
  if (api::is_ready(pod)) return false;
  if (budget.spec().unhealthy_pod_eviction_policy() == Policy::kAlwaysAllow) return true;
  const std::int64_t desired = budget.status().desired_healthy();
  return desired > 0 && budget.status().current_healthy() >= desired;
}

// Explains from its status why a PodDisruptionBudget allows no disruption.
std::string refusal_cause(PodDisruptionBudget budget) {
  const std::string subject = "The disruption budget " + budget.name();
  const auto allowed = api::find_condition(budget.status(), "DisruptionAllowed");
  const bool refused = allowed.status() == "False" && !allowed.message().empty();
  // The counts of a PDB whose last sync failed are unreliable.
  if (refused && allowed.reason() == "SyncFailed") {
    return subject +
           " does not allow evicting pods currently because it failed sync: " + allowed.message();
  }
  const std::int64_t desired = budget.status().desired_healthy();
  const std::int64_t current = budget.status().current_healthy();
  if (current <= desired) {
    return fmt::format("{} needs {} healthy pods and has {} currently", subject, desired, current);
  }
  const std::string plain = subject + " does not allow evicting pods currently";
  return refused ? plain + " (" + allowed.reason() + "): " + allowed.message() : plain;
}

// Takes one disruption from the budget.
Result<void> charge_budget(Core& core, const ItemPtr& item, std::string_view pod, Plan& plan) {
  static const api::Resource* budgets = api::find_resource("policy", "v1", "poddisruptionbudgets");
  api::Document<PodDisruptionBudget> budget(object_of(item)->root());
  if (budget->status().observed_generation() < budget->generation()) {
    return disruption_refused(
        "The disruption budget " + budget->name() + " is still being processed by the server.",
        kRetrySeconds);
  }
  const std::int64_t allowed = budget->status().disruptions_allowed();
  if (allowed < 0) {
    return errors::forbidden(*budgets, budget->name(), "pdb disruptions allowed is negative");
  }
  if (budget->status().disrupted_pods().size() > kMaxDisruptedPods) {
    return errors::forbidden(*budgets, budget->name(),
                             "DisruptedPods map too big - too many evictions not confirmed by "
                             "PDB controller");
  }
  if (allowed == 0) return disruption_refused(refusal_cause(*budget), 0);
  budget.edit().status().set_disruptions_allowed(allowed - 1).disrupted_pods().set(pod, core.now());
  if (allowed == 1) {
    api::Document<api::metav1::Condition> condition;
    condition.edit()
        .set_type("DisruptionAllowed")
        .set_status("False")
        .set_reason("InsufficientPods");
    condition.edit().set_message("").set_last_transition_time(core.now());
    condition.edit().set_observed_generation(budget->status().observed_generation());
    api::set_condition(budget.edit().status(), std::move(condition));
  }
  plan.dependencies.puts.push_back(put_op(*budgets, *item, budget.json()));
  return {};
}

// Charges the one budget that covers the Pod, if any does.
Result<void> charge_eviction(Core& core, Pod pod, Plan& plan) {
  if (api::is_pod_terminal(pod) || pod.status().phase() == "Pending" || pod.deleting()) return {};
  SKIFF_TRY(const std::vector<ItemPtr> covering, budgets_of(core, pod));
  if (covering.size() > 1) {
    return Error{Code::internal,
                 "This pod has more than one PodDisruptionBudget, which the eviction subresource "
                 "does not support."};
  }
  if (covering.empty()) return {};
  const api::Ptr<PodDisruptionBudget> budget(object_of(covering.front()));
  if (is_exempt(*budget, pod)) return {};
  return charge_budget(core, covering.front(), pod.name(), plan);
}

Result<void> check_binding(api::corev1::Binding binding, Pod pod) {
  const auto& name = pod.name();
  if (!binding.uid().empty() && binding.uid() != pod.uid()) {
    return cannot_bind(name, "Precondition failed: UID in precondition: " + binding.uid() +
                                 ", UID in object meta: " + pod.uid());
  }
  const auto& wanted = binding.metadata().resource_version();
  if (const auto& version = pod.metadata().resource_version();
      !wanted.empty() && wanted != version) {
    return cannot_bind(name, "Precondition failed: ResourceVersion in precondition: " + wanted +
                                 ", ResourceVersion in object meta: " + version);
  }
  if (pod.deleting()) {
    return cannot_bind(name, "pod " + name + " is being deleted, cannot be assigned to a host");
  }
  if (const auto& node = pod.spec().node_name(); !node.empty()) {
    return cannot_bind(name, "pod " + name + " is already assigned to node \"" + node + "\"");
  }
  if (!pod.spec().scheduling_gates().empty()) {
    return cannot_bind(name, "pod " + name + " has non-empty .spec.schedulingGates");
  }
  return {};
}

Result<void> finish_binding(Call& call, const Write&, Plan& plan) {
  const api::corev1::Binding binding(plan.document);
  const ItemPtr& item = plan.replaces;
  const ObjectPtr old = object_of(item);
  Value doc = api::next_version(old->root());
  const auto pod = api::edit<Pod>(doc);
  SKIFF_CHECK(check_binding(binding, pod.view()));
  pod.spec().set_node_name(binding.target().name());
  for (const auto [key, value] : binding.annotations())
    pod.metadata().annotations().set(key, value);
  if (api::feature_enabled("PodTopologyLabelsAdmission")) {
    for (const auto [key, value] : binding.labels()) pod.metadata().labels().set(key, value);
  }
  if (api::feature_enabled("ClearingNominatedNodeNameAfterBinding"))
    pod.status().clear_nominated_node_name();
  set_true_condition(pod, "PodScheduled", "", "", call.core.now());
  store::Op op = put_op(pods_resource(), *item, doc);
  SKIFF_CHECK(check_memory(call, op, plan));
  plan.op = std::move(op);
  plan.render = success_status;
  return {};
}

// Common setup for requests to pod subresources.
Result<void> draft_request(Core& core, Write& write, const std::string& pod, Plan& plan) {
  SKIFF_TRY(plan.replaces, find_pod(core, write.target, pod));
  plan.operation = Operation::create;
  plan.content = Content::request;
  plan.document = std::move(write.object);
  return {};
}

}  // namespace

Result<std::vector<ItemPtr>> budgets_of(const Core& core, Pod pod) {
  std::vector<ItemPtr> budgets = core.all("policy", "poddisruptionbudgets", pod.ns());
  Budget bytes(12U << 20U);  // each eviction parses their selectors on the loop
  for (const ItemPtr& item : budgets) {
    if (!bytes.spend(item->value.size()))
      return Error{Code::internal, "the PodDisruptionBudgets of the pod's namespace are too large"};
  }
  std::erase_if(budgets, [&](const ItemPtr& item) {
    const api::Ptr<PodDisruptionBudget> budget(object_of(item));
    const auto selector = api::LabelSelector::from(budget->spec().selector().json());
    return !selector || !selector->matches(pod.labels().json());
  });
  return budgets;
}

Result<void> draft_binding(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  const Target& target = write.target;
  const api::corev1::Binding binding(write.object);
  const auto& given = binding.name();
  const std::string name = target.subresource.empty() ? given : target.name;
  if (given != name) return bad_request("name in URL does not match name in Binding object");
  if (name.empty()) return bad_request("a Binding needs the name of its pod");
  const auto& kind = binding.target().kind();
  api::FieldErrors problems;
  if (!kind.empty() && kind != "Node") problems.not_supported("target.kind", kind, {"Node"});
  if (binding.target().name().empty()) problems.required("target.name");
  if (!problems.empty())
    return Error{Code::internal, problems.to_error("", "Binding", name).message};
  plan.finish = finish_binding;
  SKIFF_CHECK(draft_request(core, write, name, plan));
  Call call{core, target, *target.resource, context, plan.dependencies};
  return run_mutating_plugins(call, plan.document, nullptr);
}

namespace {

// A pod that was not charged to a budget, because it was pending or not ready, may become ready.
Continuation::OnChange on_change(const DeleteOptions& options, Pod pod, const Plan& plan) {
  using enum Continuation::OnChange;
  if (!options.resource_version.empty()) return fail;
  const bool charged = !plan.dependencies.puts.empty();
  return charged || api::is_pod_terminal(pod) || pod.deleting() ? proceed : plan_again;
}

Result<void> finish_eviction(Call& call, const Write& write, Plan& plan) {
  SKIFF_TRY(const DeleteOptions options,
            parse_delete_options(api::policyv1::Eviction(plan.document).delete_options().json()));
  Value eviction = std::move(plan.document);
  Value doc = object_of(plan.replaces)->root();
  SKIFF_CHECK(charge_eviction(call.core, Pod(doc), plan));
  set_true_condition(api::edit<Pod>(doc), "DisruptionTarget", "EvictionByEvictionAPI",
                     "Eviction API: evicting", call.core.now());
  Target pod_target = write.target;
  pod_target.subresource.clear();
  Call deletion{call.core, pod_target, pods_resource(), call.context, call.dependencies};
  if (plan.dry_run || plan.attempt.was_too_large || doc == object_of(plan.replaces)->root()) {
    SKIFF_CHECK(finish_deletion(deletion, std::move(doc), options, plan));
  } else {
    // Watchers see the condition before the deletion, which then applies to this very pod.
    SKIFF_CHECK(check_delete_preconditions(deletion, options, api::object_meta(doc)));
    plan.op = put_op(pods_resource(), *plan.replaces, doc);
    plan.continuation = Continuation{options, on_change(options, Pod(doc), plan)};
    plan.continuation->options.uid = api::object_meta(doc).uid();
  }
  plan.document = std::move(eviction);
  plan.render = success_status;
  if (plan.response) plan.response = success_status(write.target, plan.replaces);
  return {};
}

}  // namespace

Result<void> draft_eviction(Core& core, Write& write, Plan& plan) {
  const std::string name = write.target.name;
  const api::policyv1::Eviction eviction(write.object);
  if (eviction.name() != name) {
    return bad_request("name in URL does not match name in Eviction object");
  }
  if (eviction.delete_options().ignore_store_read_error_with_cluster_breaking_potential()) {
    api::FieldErrors problems;
    problems.forbidden("deleteOptions.ignoreStoreReadErrorWithClusterBreakingPotential",
                       "may not be set in an eviction");
    return problems.to_error("policy", "Eviction", name);
  }
  // `kubectl drain --dry-run=server` sets dryRun in the body, not in the URL.
  plan.dry_run = plan.dry_run || !eviction.delete_options().dry_run().empty();
  plan.finish = finish_eviction;
  return draft_request(core, write, name, plan);
}

}  // namespace skiff::registry
