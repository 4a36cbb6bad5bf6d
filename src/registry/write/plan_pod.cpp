// The pod subresources binding and eviction.
#include "core/errors.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/selector.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"
#include "write/plan.hpp"

namespace skiff::registry {
namespace {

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

void set_true_condition(Value& doc, std::string_view type, std::string_view reason,
                        std::string_view message, const std::string& now) {
  Value fresh = Value::object({{"type", type}, {"status", "True"}, {"lastTransitionTime", now}});
  if (!reason.empty()) fresh.set("reason", reason);
  if (!message.empty()) fresh.set("message", message);
  api::set_condition(doc.member("status"), std::move(fresh));
}

Error cannot_bind(const std::string& pod, std::string reason) {
  Error e = errors::conflict(pods_resource(), pod, reason);
  e.message = "Operation cannot be fulfilled on pods/binding \"" + pod + "\": " + reason;
  return e;
}

Error too_many(std::string_view cause, int retry_after_seconds) {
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
bool is_free(const Value& budget, const Value& pod) {
  if (api::is_ready(pod)) return false;
  if (budget["spec"]["unhealthyPodEvictionPolicy"].as_string() == "AlwaysAllow") return true;
  const std::int64_t desired = budget["status"]["desiredHealthy"].as_int();
  return desired > 0 && budget["status"]["currentHealthy"].as_int() >= desired;
}

// Explains from its status why a PodDisruptionBudget allows no disruption.
std::string rejection(const std::string& name, const Value& status) {
  const std::string budget = "The disruption budget " + name;
  const Value& allowed = api::find_condition(status, "DisruptionAllowed");
  const bool refused =
      allowed["status"].as_string() == "False" && !allowed["message"].as_string().empty();
  const std::string reason = refused ? allowed["reason"].as_string() : "";
  const std::string cause = refused ? allowed["message"].as_string() : "";
  // The counts of a PDB whose last sync failed are unreliable.
  if (reason == "SyncFailed") {
    return budget + " does not allow evicting pods currently because it failed sync: " + cause;
  }
  const std::int64_t desired = status["desiredHealthy"].as_int();
  const std::int64_t current = status["currentHealthy"].as_int();
  if (current <= desired) {
    return budget + " needs " + std::to_string(desired) + " healthy pods and has " +
           std::to_string(current) + " currently";
  }
  const std::string plain = budget + " does not allow evicting pods currently";
  return refused ? plain + " (" + reason + "): " + cause : plain;
}

// Takes one disruption from the budget.
Result<void> charge(Core& core, const ItemPtr& item, const std::string& pod, Plan& plan) {
  Value budget = object_of(item)->root();
  const std::string name = budget["metadata"]["name"].as_string();
  Value& status = budget.member("status");
  if (status["observedGeneration"].as_int() < budget["metadata"]["generation"].as_int()) {
    return too_many("The disruption budget " + name + " is still being processed by the server.",
                    kRetrySeconds);
  }
  const std::int64_t allowed = status["disruptionsAllowed"].as_int();
  if (allowed < 0) {
    return errors::forbidden(pods_resource(), pod, "pdb disruptions allowed is negative");
  }
  if (status["disruptedPods"].size() > kMaxDisruptedPods) {
    return errors::forbidden(pods_resource(), pod,
                             "DisruptedPods map too big - too many evictions not confirmed by "
                             "PDB controller");
  }
  if (allowed == 0) {
    return too_many(rejection(name, status), 0);
  }
  status.set("disruptionsAllowed", allowed - 1);
  status.member("disruptedPods").set(pod, core.now());
  static const api::Resource* budgets = api::find_resource("policy", "v1", "poddisruptionbudgets");
  plan.ops.push_back(put_op(*budgets, *item, budget));
  return {};
}

// Charges the one budget that covers the Pod, if any does.
Result<void> check_pdbs(Core& core, const Value& pod, const std::string& ns, Plan& plan) {
  const std::string& phase = pod["status"]["phase"].as_string();
  if (api::is_terminal_phase(phase) || phase == "Pending") return {};
  if (!pod["metadata"]["deletionTimestamp"].is_null()) return {};
  std::vector<ItemPtr> covering;
  for (const ItemPtr& item : core.all("policy", "poddisruptionbudgets", ns)) {
    const ObjectPtr budget = object_of(item);
    const auto selector = api::LabelSelector::from((*budget)["spec"]["selector"]);
    if (selector && selector->matches(pod["metadata"]["labels"])) covering.push_back(item);
  }
  if (covering.size() > 1) {
    return Error{Code::internal,
                 "This pod has more than one PodDisruptionBudget, which the eviction subresource "
                 "does not support."};
  }
  if (covering.empty()) return {};
  const ObjectPtr budget = object_of(covering.front());
  if (is_free(budget->root(), pod)) return {};
  return charge(core, covering.front(), pod["metadata"]["name"].as_string(), plan);
}

Result<void> finish_binding(Call& call, const Write&, Plan& plan) {
  const Value& binding = plan.document;
  const ItemPtr& item = plan.replaces;
  Value doc = object_of(item)->root();
  const std::string name = doc["metadata"]["name"].as_string();
  const std::string& uid = binding["metadata"]["uid"].as_string();
  if (!uid.empty() && uid != doc["metadata"]["uid"].as_string()) {
    return cannot_bind(name, "Precondition failed: UID in precondition: " + uid +
                                 ", UID in object meta: " + doc["metadata"]["uid"].as_string());
  }
  if (!doc["metadata"]["deletionTimestamp"].is_null()) {
    return cannot_bind(name, "pod " + name + " is being deleted, cannot be assigned to a host");
  }
  Value& spec = doc.member("spec");
  if (const std::string& taken = spec["nodeName"].as_string(); !taken.empty()) {
    return cannot_bind(name, "pod " + name + " is already assigned to node \"" + taken + "\"");
  }
  if (!spec["schedulingGates"].empty()) {
    return cannot_bind(name, "pod " + name + " has non-empty .spec.schedulingGates");
  }
  spec.set("nodeName", binding["target"]["name"]);
  Value& metadata = doc.member("metadata");
  for (const std::string_view map : {"annotations", "labels"}) {
    for (const api::Member& m : binding["metadata"][map].members()) {
      metadata.member(map).set(m.name, m.value);
    }
  }
  doc.member("status").erase("nominatedNodeName");
  set_true_condition(doc, "PodScheduled", "", "", call.core.now());
  plan.ops.push_back(put_op(pods_resource(), *item, doc));
  plan.created = true;
  plan.render = success_status;
  return {};
}

// Common setup for requests to pod subresources.
Result<void> draft_request(Core& core, Write& write, const std::string& pod, Plan& plan) {
  SKIFF_TRY(plan.replaces, find_pod(core, write.target, pod));
  plan.operation = Operation::create;
  plan.is_object = false;
  plan.document = std::move(write.object);
  return {};
}

}  // namespace

Result<void> draft_binding(Core& core, Write& write, const WriteContext& context, Plan& plan) {
  const Target& target = write.target;
  const Value& binding = write.object;
  const std::string& given = binding["metadata"]["name"].as_string();
  const std::string name = target.subresource.empty() ? given : target.name;
  if (!given.empty() && given != name) {
    return bad_request("the name of the object (" + given +
                       ") does not match the name on the URL (" + name + ")");
  }
  const std::string& kind = binding["target"]["kind"].as_string();
  api::FieldErrors problems;
  if (!kind.empty() && kind != "Node") problems.not_supported("target.kind", kind, {"Node"});
  if (binding["target"]["name"].as_string().empty()) problems.required("target.name");
  if (!problems.empty()) return problems.to_error("", "Binding", name);
  plan.finish = finish_binding;
  SKIFF_CHECK(draft_request(core, write, name, plan));
  Call call{core, target, *target.resource, context, plan.reservations};
  return run_mutating_plugins(call, plan.document, nullptr);
}

namespace {

Result<void> finish_eviction(Call& call, const Write& write, Plan& plan) {
  SKIFF_TRY(const DeleteOptions options, parse_delete_options(plan.document["deleteOptions"]));
  Value eviction = std::move(plan.document);
  Value doc = object_of(plan.replaces)->root();
  Plan charges;
  if (plan.charged_pod != plan.replaces->created) {
    SKIFF_CHECK(check_pdbs(call.core, doc, write.target.ns, charges));
  }
  set_true_condition(doc, "DisruptionTarget", "EvictionByEvictionAPI", "Eviction API: evicting",
                     call.core.now());
  Target pod_target = write.target;
  pod_target.subresource.clear();
  Call deletion{call.core, pod_target, pods_resource(), call.context, call.reservations};
  SKIFF_CHECK(finish_deletion(deletion, std::move(doc), options, plan));
  for (store::Op& op : charges.ops) plan.ops.push_back(std::move(op));
  plan.document = std::move(eviction);
  plan.created = true;
  plan.render = success_status;
  if (plan.response) plan.response = success_status(write.target, plan.replaces);
  return {};
}

}  // namespace

Result<void> draft_eviction(Core& core, Write& write, Plan& plan) {
  const std::string name = write.target.name;
  const std::string& given = write.object["metadata"]["name"].as_string();
  if (!given.empty() && given != name) {
    return bad_request("name in URL does not match name in Eviction object");
  }
  // `kubectl drain --dry-run=server` sets dryRun in the body, not in the URL.
  plan.dry_run = plan.dry_run || !write.object["deleteOptions"]["dryRun"].empty();
  plan.finish = finish_eviction;
  return draft_request(core, write, name, plan);
}

}  // namespace skiff::registry
