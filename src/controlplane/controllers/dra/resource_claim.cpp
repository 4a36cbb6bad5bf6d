// The ResourceClaim controller for Dynamic Resource Allocation (DRA): creates pods' claims from
// ResourceClaimTemplates and releases unused claims.
#include "dra/resource_claim.hpp"

#include <algorithm>

#include "skiff/api/helpers/claims.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::controllers {
namespace {

using resourcev1::ResourceClaimTemplate;

constexpr const char* kResourceClaimFinalizer = "resource.kubernetes.io/delete-protection";
constexpr const char* kEntryAnnotation = "resource.kubernetes.io/pod-claim-name";
constexpr const char* kPodsByDeviceClaim = "device claim";
constexpr const char* kPodsByTemplate = "device claim template";
constexpr const char* kClaimsByConsumer = "uid of a consumer";
constexpr const char* kClaimsByPod = "uid of the pod it was made for";

bool has_claims(corev1::Pod pod) {
  return !pod.spec().resource_claims().empty() || pod.status().has_extended_resource_claim_status();
}

std::vector<std::string> claims_of(corev1::Pod pod) {
  std::vector<std::string> out;
  const api::ResourceClaimNames names(pod);
  for (const corev1::PodResourceClaim entry : pod.spec().resource_claims()) {
    const auto name = names.of(entry);
    if (name && !name->empty()) out.push_back(*name);
  }
  const auto& extended = pod.status().extended_resource_claim_status().resource_claim_name();
  if (!extended.empty()) out.push_back(extended);
  return out;
}

std::vector<std::string> keys_in(const std::string& ns, std::vector<std::string> names) {
  for (std::string& name : names) name.insert(0, ns + "/");
  return names;
}

std::vector<std::string> templates_of(corev1::Pod pod) {
  std::vector<std::string> out;
  for (const corev1::PodResourceClaim entry : pod.spec().resource_claims()) {
    const auto& name = entry.resource_claim_template_name();
    if (!name.empty()) out.push_back(name);
  }
  return out;
}

// Unset if the claim's controller is not a pod.
metav1::OwnerReference owning_pod(ResourceClaim claim) {
  const metav1::OwnerReference owner = api::controller_of(claim);
  const bool is_pod = owner.kind() == "Pod" && owner.api_version() == "v1";
  return is_pod ? owner : api::absent<metav1::OwnerReference>();
}

// The claim's generateName, such as "web-gpu-". If it is too long, both parts are shortened in
// proportion.
std::string name_prefix(const std::string& pod, const std::string& entry) {
  constexpr std::size_t kMax = 57;
  std::string out = pod + "-" + entry + "-";
  const std::size_t size = out.size();
  if (size <= kMax) return out;
  return pod.substr(0, pod.size() * kMax / size) + "-" +
         entry.substr(0, entry.size() * kMax / size);
}

Document<ResourceClaim> claim_from(corev1::Pod pod, const std::string& entry,
                                   resourcev1::ResourceClaimTemplateSpec source) {
  Document<ResourceClaim> claim;
  const auto metadata = claim.edit().metadata();
  metadata.set_generate_name(name_prefix(pod.name(), entry)).set_namespace(pod.ns());
  if (!source.labels().empty()) metadata.set_labels(source.labels());
  if (!source.annotations().empty()) metadata.set_annotations(source.annotations());
  metadata.annotations().set(kEntryAnnotation, entry);
  Document owner = controller_reference(pod);
  owner.edit().clear_block_owner_deletion();
  metadata.owner_references().add(std::move(owner));
  claim.edit().set_spec(source.spec());
  return claim;
}

// None of its containers runs or ever will.
bool pod_done(corev1::Pod pod) {
  return api::is_pod_terminal(pod) || (pod.deleting() && pod.spec().node_name().empty());
}

// The actions that a pod's ResourceClaims require.
struct PodClaimsPlan {
  struct Missing {
    std::string entry;  // its name in the pod's spec
    Ptr<ResourceClaimTemplate> source;
    std::string replaces;  // the claim that the pod's status names, or ""
  };
  std::vector<Missing> create;
  // Entry -> claim, for those not yet in the pod's status.
  std::vector<std::pair<std::string, std::string>> found;
  // Allocated claims to reserve for a pod that was bound without the scheduler reserving them.
  std::vector<Ptr<ResourceClaim>> reserve;
  // Claims for an entry that has another one. They are created again if a response is lost.
  std::vector<Ptr<ResourceClaim>> duplicates;
  // Entry -> template that does not exist.
  std::vector<std::pair<std::string, std::string>> no_template;
};
template <class T>
using FindByName = std::function<Ptr<T>(const std::string& name)>;  // in the pod's namespace
// `owned`: claims whose controller is the pod.
PodClaimsPlan plan_pod_claims(corev1::Pod pod, const FindByName<ResourceClaim>& find_claim,
                              const FindByName<ResourceClaimTemplate>& find_template,
                              const std::vector<Ptr<ResourceClaim>>& owned) {
  PodClaimsPlan plan;
  if (pod.deleting() || api::is_pod_terminal(pod)) return plan;
  const bool bound = !pod.spec().node_name().empty();
  // Recording the new claims in the pod's status leads to the next plan, which creates the rest.
  constexpr std::size_t kMaxNewClaimBytes = 2U << 20U;
  Budget memory(kMaxNewClaimBytes);
  std::map<std::string_view, std::vector<Ptr<ResourceClaim>>> owned_by_entry;
  for (const auto& claim : owned) {
    if (!claim->deleting()) owned_by_entry[claim->annotations()[kEntryAnnotation]].push_back(claim);
  }
  std::set<std::string> reserved;  // several entries may name one claim
  const api::ResourceClaimNames names(pod);
  for (const corev1::PodResourceClaim entry : pod.spec().resource_claims()) {
    const auto name = names.of(entry);
    if (!name) continue;
    const auto& entry_name = entry.name();
    const auto& of_entry = owned_by_entry[entry_name];
    const auto claim = name->empty() ? nullptr : find_claim(*name);
    // A claim that was made from a template must belong to the pod.
    if (claim && (entry.has_resource_claim_name() || controlled_by(*claim, pod.uid()))) {
      const bool allocated = claim->status().has_allocation();
      if (bound && allocated && reserved.insert(*name).second && !reserved_for(*claim, pod.uid())) {
        plan.reserve.push_back(claim);
      }
      for (const auto& other : of_entry) {
        if (other->uid() != claim->uid()) plan.duplicates.push_back(other);
      }
      continue;
    }
    const auto& template_name = entry.resource_claim_template_name();
    if (template_name.empty()) continue;  // the user creates the claim
    // The claim may already exist without being recorded in the pod's status.
    if (!of_entry.empty()) {
      plan.found.emplace_back(entry_name, of_entry.front()->name());
    } else if (const auto claim_template = find_template(template_name)) {
      if (memory.exceeded()) continue;
      plan.create.push_back({entry_name, claim_template, *name});
      memory.spend(claim_template.object()->json().size());
    } else {
      plan.no_template.emplace_back(entry_name, template_name);
    }
  }
  return plan;
}

struct ResourceClaimPlan {
  std::optional<Document<resourcev1::ResourceClaimStatus>> status;  // replaces the present one
  bool remove_finalizer = false;  // nothing is allocated: the finalizer can go
  bool remove = false;            // made for a pod that does not need it any more
};
// `done` holds the UIDs of finished consumers. `owner` is the pod named by the claim's owner
// reference, or unset.
ResourceClaimPlan plan_claim(ResourceClaim claim, const std::set<std::string>& done,
                             corev1::Pod owner) {
  ResourceClaimPlan plan;
  const auto is_done = [&](auto consumer) { return done.contains(consumer.uid()); };
  const bool any_done = std::ranges::any_of(claim.status().reserved_for(), is_done);
  const bool unused = std::ranges::all_of(claim.status().reserved_for(), is_done);
  // Deallocate when the last consumer is removed, so that the next can run on any node. An
  // allocation that has not been used yet is kept, and so is one that the scheduler did not make.
  const bool releases = unused && claim.has_finalizer(kResourceClaimFinalizer);
  if (any_done || (releases && claim.deleting() && claim.status().has_allocation())) {
    const auto status = plan.status.emplace(claim.status()).edit();
    status.reserved_for().erase_if(is_done);
    if (releases) status.clear_allocation();
  }
  plan.remove_finalizer = releases && (any_done || claim.deleting());
  const metav1::OwnerReference reference = owning_pod(claim);
  plan.remove = unused && !claim.deleting() && owner.is_set() && reference.is_set() &&
                (owner.uid() != reference.uid() || pod_done(owner));
  return plan;
}

// Creates the claims of pods from templates, and reserves claims for pods that are already bound.
class PodClaimController final : public LoopController {
 public:
  explicit PodClaimController(Context context) : LoopController(context, "resourceclaim") {
    pods_.add_index(kPodsByDeviceClaim,
                    [](corev1::Pod pod) { return keys_in(pod.ns(), claims_of(pod)); });
    pods_.add_index(kPodsByTemplate,
                    [](corev1::Pod pod) { return keys_in(pod.ns(), templates_of(pod)); });
    claims_.add_index(kClaimsByPod, [](ResourceClaim claim) -> std::vector<std::string> {
      const metav1::OwnerReference owner = owning_pod(claim);
      if (!owner.is_set()) return {};
      return {owner.uid()};
    });
    index_on_arrival(templates_.untyped());
    // A claim that is deleted while its pod exists is recreated.
    watches<ResourceClaim>(
        [this](auto claim) { return pods_.by_index(kPodsByDeviceClaim, claim.key().to_string()); });
    watches<ResourceClaim>(
        [](auto claim) {
          return NamespacedName{claim.ns(), owning_pod(claim).name()};
        },
        when::created_or_deleted);
    watches<ResourceClaimTemplate>(
        [this](auto source) { return pods_.by_index(kPodsByTemplate, source.key().to_string()); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<Result<void>> record_claims(Ptr<corev1::Pod> pod, const PodClaimsPlan* plan,
                                   Outcome* outcome) const;
  void report_error(corev1::Pod pod, const std::string& entry, const std::string& reason) const {
    event(pod, "Warning", "FailedResourceClaimCreation",
          "PodResourceClaim " + entry + ": " + reason);
  }

  CachedResource<corev1::Pod> pods_ = reconciles<corev1::Pod>(when::matches(has_claims));
  CachedResource<ResourceClaim> claims_ = resource<ResourceClaim>();
  CachedResource<ResourceClaimTemplate> templates_ = resource<ResourceClaimTemplate>();
};

Task<Result<Outcome>> PodClaimController::reconcile(NamespacedName key) {
  Outcome outcome;
  const auto pod = pods_.get(key);
  if (!pod) co_return outcome;
  PodClaimsPlan plan = plan_pod_claims(
      *pod, [&](const std::string& name) { return claims_.get(key.ns, name); },
      [&](const std::string& name) { return templates_.get(key.ns, name); },
      claims_.by_index(kClaimsByPod, pod->uid()));
  outcome.pending = !plan.no_template.empty();
  for (const auto& [entry, claim_template] : plan.no_template) {
    report_error(*pod, entry,
                 "resource claim template \"" + claim_template +
                     "\": resourceclaimtemplate.resource.k8s.io \"" + claim_template +
                     "\" not found");
  }
  for (const PodClaimsPlan::Missing& missing : plan.create) {
    if (missing.replaces.empty()) continue;
    // The pod may be using a claim that the cache does not have yet.
    const NamespacedName replaced{key.ns, missing.replaces};
    SKIFF_CO_TRY(const auto live, co_await get_live(claims_, replaced));
    if (controlled_by(*live, pod->uid())) {
      co_return Error{Code::conflict, "the cache lacks the ResourceClaim " + missing.replaces};
    }
  }
  for (const auto& claim : plan.duplicates) {
    retry_if_failed(co_await claims_.remove(claim, &outcome), &outcome);
  }
  for (const PodClaimsPlan::Missing& missing : plan.create) {
    const auto created =
        co_await claims_.create(claim_from(*pod, missing.entry, missing.source->spec()), &outcome);
    if (created) {
      plan.found.emplace_back(missing.entry, (*created)->name());
      continue;
    }
    if (!namespace_terminating(created.error())) {
      report_error(*pod, missing.entry, "create ResourceClaim : " + created.error().message);
      outcome.retry = created.error();
    }
    break;  // as upstream: the pod cannot start without this claim
  }
  if (!plan.found.empty()) {
    retry_if_failed(co_await record_claims(pod, &plan, &outcome), &outcome);
  }
  for (const auto& claim : plan.reserve) {
    Document status(claim->status());
    status.edit()
        .reserved_for()
        .add()
        .set_resource("pods")
        .set_name(pod->name())
        .set_uid(pod->uid());
    retry_if_failed(co_await claims_.store_status(claim, std::move(status), &outcome), &outcome);
  }
  co_return outcome;
}

// Adds the claims in `plan->found` to the pod's status.
Task<Result<void>> PodClaimController::record_claims(Ptr<corev1::Pod> pod,
                                                     const PodClaimsPlan* plan,
                                                     Outcome* outcome) const {
  Document<corev1::Pod> patch(Value::object());
  // With an outdated pod, this could replace a claim that is already in use.
  patch.edit().metadata().set_uid(pod->uid()).set_resource_version(pod->resource_version());
  const auto statuses = patch.edit().status().resource_claim_statuses();
  for (const auto& [entry, claim] : plan->found) {
    statuses.add().set_name(entry).set_resource_claim_name(claim);
  }
  const auto written = co_await pods_.uncached().patch(pod->key(), api::PatchType::strategic,
                                                       std::move(patch), "status");
  if (written) outcome->wrote(pods_.untyped(), *written->object());
  co_return ignore_error(Code::not_found, written);
}

// Deallocates a claim when its last pod has finished, and deletes it if it was made for that pod.
class ResourceClaimController final : public LoopController {
 public:
  explicit ResourceClaimController(Context context)
      : LoopController(context, "resourceclaim-lifecycle") {
    claims_.add_index(kClaimsByConsumer, [](ResourceClaim claim) {
      std::vector<std::string> uids;
      for (const auto consumer : claim.status().reserved_for()) uids.push_back(consumer.uid());
      return uids;
    });
    const auto ended = [](corev1::Pod previous, corev1::Pod current) {
      return current.is_set() ? has_claims(current) && pod_done(current) : has_claims(previous);
    };
    watches<corev1::Pod>([](auto pod) { return keys_of(pod.ns(), claims_of(pod)); }, ended);
    // The pod's status may name another claim by now than the one that is reserved for it.
    watches<corev1::Pod>(
        [this](auto pod) { return claims_.by_index(kClaimsByConsumer, pod.uid()); }, ended);
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  CachedResource<ResourceClaim> claims_ = reconciles<ResourceClaim>();
};

Task<Result<Outcome>> ResourceClaimController::reconcile(NamespacedName key) {
  Outcome outcome;
  Ptr<ResourceClaim> claim = claims_.get(key);
  if (!claim) co_return outcome;
  std::set<std::string> done;
  for (const auto consumer : claim->status().reserved_for()) {
    if (consumer.resource() != "pods" || !consumer.api_group().empty()) continue;
    const NamespacedName pod_key{key.ns, consumer.name()};
    Ptr<corev1::Pod> pod = pods_.get(pod_key);
    if (!pod) {  // it may be too new for the cache
      SKIFF_CO_TRY(pod, co_await get_live(pods_, pod_key));
    }
    if (!pod || pod->uid() != consumer.uid() || pod_done(*pod)) done.insert(consumer.uid());
  }
  ResourceClaimPlan plan = plan_claim(*claim, done, *pods_.get(key.ns, owning_pod(*claim).name()));
  outcome.pending = claim->deleting();
  if (plan.status) {
    Document next(*claim);
    next.edit().set_status(std::move(*plan.status));
    const auto written = co_await claims_.update(std::move(next), &outcome, "status");
    if (!written && written.error().code == Code::not_found) co_return outcome;
    if (!written) co_return written.error();
    claim = *written;
  }
  if (plan.remove_finalizer) {
    SKIFF_CO_CHECK(co_await claims_.remove_finalizer(claim, kResourceClaimFinalizer, &outcome));
  }
  if (plan.remove) {
    SKIFF_CO_CHECK(co_await claims_.remove(claim, &outcome));
  }
  co_return outcome;
}

}  // namespace

bool reserved_for(ResourceClaim claim, const std::string& pod_uid) {
  return std::ranges::any_of(claim.status().reserved_for(),
                             [&](auto consumer) { return consumer.uid() == pod_uid; });
}

std::unique_ptr<Controller> make_pod_resource_claims(Context context, const Options&) {
  return std::make_unique<PodClaimController>(context);
}

std::unique_ptr<Controller> make_resource_claim_controller(Context context, const Options&) {
  return std::make_unique<ResourceClaimController>(context);
}

}  // namespace skiff::controllers
