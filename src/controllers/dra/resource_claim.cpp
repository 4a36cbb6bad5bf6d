// The ResourceClaim controller for Dynamic Resource Allocation (DRA): creates pods' claims from
// ResourceClaimTemplates and releases unused claims.
#include "dra/resource_claim.hpp"

#include <algorithm>
#include "controller.hpp"
#include "skiff/base/budget.hpp"

namespace skiff::controllers {
namespace {

const Ref kTemplates{"resource.k8s.io", "v1", "resourceclaimtemplates"};
constexpr const char* kEntryAnnotation = "resource.kubernetes.io/pod-claim-name";
constexpr const char* kPodsByClaim = "device claim";
constexpr const char* kPodsByTemplate = "device claim template";
constexpr const char* kClaimsByConsumer = "uid of a consumer";
constexpr const char* kClaimsByPod = "uid of the pod it was made for";

bool has_claims(const api::Object& pod) {
  return !pod["spec"]["resourceClaims"].empty() ||
         pod["status"]["extendedResourceClaimStatus"].is_object();
}

std::vector<std::string> claims_of(const api::Object& pod) {
  std::vector<std::string> out;
  for (const Value& entry : pod["spec"]["resourceClaims"].items()) {
    const auto name = resource_claim_name(pod, entry);
    if (name && !name->empty()) out.push_back(*name);
  }
  const Value& extended = pod["status"]["extendedResourceClaimStatus"]["resourceClaimName"];
  if (!extended.as_string().empty()) out.push_back(extended.as_string());
  return out;
}

std::vector<std::string> keys_in(const std::string& ns, std::vector<std::string> names) {
  for (std::string& name : names) name.insert(0, ns + "/");
  return names;
}

std::vector<std::string> templates_of(const api::Object& pod) {
  std::vector<std::string> out;
  for (const Value& entry : pod["spec"]["resourceClaims"].items()) {
    const std::string& name = entry["resourceClaimTemplateName"].as_string();
    if (!name.empty()) out.push_back(name);
  }
  return out;
}

const Value* owning_pod(const api::Object& claim) {
  const Value* owner = api::controller_of(claim.root());
  const bool pod = owner != nullptr && (*owner)["kind"].as_string() == "Pod" &&
                   (*owner)["apiVersion"].as_string() == "v1";
  return pod ? owner : nullptr;
}

// "web-gpu-" for the server to finish. Of long names each gives up its share, so that both can
// still be read.
std::string generated_name(const std::string& pod, const std::string& entry) {
  constexpr std::size_t kMax = 57;
  std::string out = pod + "-" + entry + "-";
  const std::size_t size = out.size();
  if (size <= kMax) return out;
  return pod.substr(0, pod.size() * kMax / size) + "-" +
         entry.substr(0, entry.size() * kMax / size);
}

Value claim_from(const api::Object& pod, const std::string& entry, const api::Object& pattern) {
  const Value& spec = pattern["spec"];
  Value claim = Value::object({{"apiVersion", "resource.k8s.io/v1"}, {"kind", "ResourceClaim"}});
  Value& metadata = claim.member("metadata");
  metadata.set("generateName", generated_name(pod.name(), entry));
  metadata.set("namespace", pod.ns());
  if (!spec["metadata"]["labels"].empty()) metadata.set("labels", spec["metadata"]["labels"]);
  if (!spec["metadata"]["annotations"].empty()) {
    metadata.set("annotations", spec["metadata"]["annotations"]);
  }
  metadata.member("annotations").set(kEntryAnnotation, entry);
  Value owner = Value::object({{"apiVersion", "v1"}, {"kind", "Pod"}});
  owner.set("name", pod.name());
  owner.set("uid", pod.uid());
  owner.set("controller", true);
  metadata.set("ownerReferences", Value::array({std::move(owner)}));
  claim.set("spec", spec["spec"]);
  return claim;
}

bool is_protected(const api::Object& claim) {
  return std::ranges::any_of(claim["metadata"]["finalizers"].items(), [](const Value& f) {
    return f.as_string() == kResourceClaimFinalizer;
  });
}

Value consumer(const api::Object& pod) {
  Value out = Value::object({{"resource", "pods"}});
  out.set("name", pod.name());
  out.set("uid", pod.uid());
  return out;
}

}  // namespace

std::optional<std::string> resource_claim_name(const api::Object& pod, const Value& entry) {
  if (entry["resourceClaimName"].is_string()) return entry["resourceClaimName"].as_string();
  for (const Value& status : pod["status"]["resourceClaimStatuses"].items()) {
    if (status["name"] != entry["name"]) continue;
    if (!status["resourceClaimName"].is_string()) return std::nullopt;
    return status["resourceClaimName"].as_string();
  }
  return "";
}

bool resource_claim_fits(const api::Object& pod, const Value& entry, const api::Object& claim) {
  return entry["resourceClaimName"].is_string() || controlled_by(claim.root(), pod.uid());
}

bool reserved_for(const api::Object& claim, const std::string& pod_uid) {
  return std::ranges::any_of(claim["status"]["reservedFor"].items(), [&](const Value& consumer) {
    return consumer["uid"].as_string() == pod_uid;
  });
}

bool pod_done(const api::Object& pod) {
  return api::is_pod_terminal(pod.root()) ||
         (pod.deleting() && pod["spec"]["nodeName"].as_string().empty());
}

PodClaimsPlan plan_pod_claims(const api::Object& pod, const FindByName& find_claim,
                              const FindByName& find_template,
                              const std::vector<ObjectPtr>& owned) {
  PodClaimsPlan plan;
  if (pod.deleting() || api::is_pod_terminal(pod.root())) return plan;
  const bool bound = !pod["spec"]["nodeName"].as_string().empty();
  // Recording the new claims in the pod's status leads to the next plan, which creates the rest.
  constexpr std::size_t kMaxNewClaimBytes = 2U << 20U;
  Budget memory(kMaxNewClaimBytes);
  for (const Value& entry : pod["spec"]["resourceClaims"].items()) {
    const auto name = resource_claim_name(pod, entry);
    if (!name) continue;
    const std::string& entry_name = entry["name"].as_string();
    const auto is_for_entry = [&](const ObjectPtr& c) {
      return c->annotations()[kEntryAnnotation].as_string() == entry_name && !c->deleting();
    };
    const ObjectPtr claim = name->empty() ? nullptr : find_claim(*name);
    if (claim && resource_claim_fits(pod, entry, *claim)) {
      const bool allocated = (*claim)["status"]["allocation"].is_object();
      const bool planned = std::ranges::find(plan.reserve, claim) != plan.reserve.end();
      if (bound && allocated && !planned && !reserved_for(*claim, pod.uid())) {
        plan.reserve.push_back(claim);
      }
      for (const ObjectPtr& other : owned) {
        if (other->uid() != claim->uid() && is_for_entry(other)) plan.duplicates.push_back(other);
      }
      continue;
    }
    const std::string& pattern_name = entry["resourceClaimTemplateName"].as_string();
    if (pattern_name.empty()) continue;  // its user makes it
    // The claim may already exist without being recorded in the pod's status.
    const auto created = std::ranges::find_if(owned, is_for_entry);
    if (created != owned.end()) {
      plan.found.emplace_back(entry_name, (*created)->name());
    } else if (const ObjectPtr pattern = find_template(pattern_name)) {
      if (memory.exceeded()) continue;
      plan.create.push_back({entry_name, claim_from(pod, entry_name, *pattern), *name});
      memory.spend(plan.create.back().claim.footprint());
    } else {
      plan.no_template.emplace_back(entry_name, pattern_name);
    }
  }
  return plan;
}

ResourceClaimPlan plan_claim(const api::Object& claim, const std::set<std::string>& done,
                             const ObjectPtr& owner) {
  ResourceClaimPlan plan;
  const Value& consumers = claim["status"]["reservedFor"];
  Value left = Value::array();
  for (const Value& consumer : consumers.items()) {
    if (!done.contains(consumer["uid"].as_string())) left.push_back(consumer);
  }
  const bool unused = left.empty();
  const bool is_allocated = claim["status"]["allocation"].is_object();
  // Deallocate when the last consumer is removed, so that the next can run on any node. An
  // allocation that has not been used yet is kept.
  const bool released = left.size() < consumers.size() || claim.deleting();
  if (left.size() < consumers.size() || (unused && claim.deleting() && is_allocated)) {
    plan.status = claim["status"];
    if (unused) {
      plan.status->erase("reservedFor");
      plan.status->erase("allocation");
    } else {
      plan.status->set("reservedFor", std::move(left));
    }
  }
  plan.remove_finalizer = unused && released && is_protected(claim);
  const Value* reference = owning_pod(claim);
  plan.remove = unused && !claim.deleting() && owner != nullptr && reference != nullptr &&
                (owner->uid() != (*reference)["uid"].as_string() || pod_done(*owner));
  return plan;
}

namespace {

// Pods get the claims they need.
class PodClaimController final : public LoopController {
 public:
  explicit PodClaimController(Context context)
      : LoopController(context),
        pods_(informer(resources::kPods)),
        claims_(informer(kResourceClaims)),
        templates_(informer(kTemplates)) {
    pods_.add_index(kPodsByClaim, [](const api::Object& pod) {
      return has_claims(pod) ? keys_in(pod.ns(), claims_of(pod)) : std::vector<std::string>();
    });
    pods_.add_index(kPodsByTemplate, [](const api::Object& pod) {
      return has_claims(pod) ? keys_in(pod.ns(), templates_of(pod)) : std::vector<std::string>();
    });
    claims_.add_index(kClaimsByPod, [](const api::Object& claim) {
      const Value* owner = owning_pod(claim);
      return owner != nullptr ? std::vector<std::string>{(*owner)["uid"].as_string()}
                              : std::vector<std::string>();
    });
  }

  std::string_view name() const override { return "resourceclaim"; }

  void watch(WorkQueue& queue) override {
    pods_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
      if (current && has_claims(*current)) queue.add(current->key());
    });
    // A claim that is deleted while its pod exists is recreated.
    claims_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const api::Object& claim = current ? *current : *previous;
      for (const ObjectPtr& pod : pods_.by_index(kPodsByClaim, claim.key().to_string())) {
        queue.add(pod->key());
      }
      const Value* owner = previous ? nullptr : owning_pod(claim);
      if (owner != nullptr) queue.add({claim.ns(), (*owner)["name"].as_string()});
    });
    templates_.add_handler([this, &queue](const ObjectPtr&, const ObjectPtr& current) {
      if (!current) return;
      for (const ObjectPtr& pod : pods_.by_index(kPodsByTemplate, current->key().to_string())) {
        queue.add(pod->key());
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<Result<void>> report(ObjectPtr pod, std::vector<std::pair<std::string, std::string>> claims,
                            Outcome* outcome) const;
  void report_error(const api::Object& pod, const std::string& entry,
                    const std::string& reason) const {
    event(pod, "Warning", "FailedResourceClaimCreation",
          "PodResourceClaim " + entry + ": " + reason);
  }

  Informer& pods_;
  Informer& claims_;
  Informer& templates_;
};

Task<Result<Outcome>> PodClaimController::reconcile(NamespacedName key) {
  Outcome outcome;
  const ObjectPtr pod = pods_.get(key);
  if (!pod) co_return outcome;
  PodClaimsPlan plan = plan_pod_claims(
      *pod, [&](const std::string& name) { return claims_.get(key.ns, name); },
      [&](const std::string& name) { return templates_.get(key.ns, name); },
      claims_.by_index(kClaimsByPod, pod->uid()));
  // The pod is requeued when the template is created.
  for (const auto& [entry, pattern] : plan.no_template) {
    report_error(*pod, entry,
                 "resource claim template \"" + pattern +
                     "\": resourceclaimtemplate.resource.k8s.io \"" + pattern + "\" not found");
  }
  for (const PodClaimsPlan::Missing& missing : plan.create) {
    if (missing.replaces.empty()) continue;
    // The pod may be using a claim that the cache does not have yet.
    const Ref at = kResourceClaims.at(key.ns, missing.replaces);
    const Result<ObjectPtr> live = co_await context_.client->get(at);
    if (!live && live.error().code != Code::not_found) co_return live.error();
    if (live && controlled_by((*live)->root(), pod->uid())) {
      co_return Error{Code::conflict, "the cache lacks the ResourceClaim " + missing.replaces};
    }
  }
  for (const ObjectPtr& claim : plan.duplicates) {
    const Result<ObjectPtr> removed = co_await remove(kResourceClaims, claim);
    if (removed) outcome.removed(claims_, *claim);
    if (!removed && removed.error().code != Code::not_found) outcome.retry = removed.error();
  }
  for (PodClaimsPlan::Missing& missing : plan.create) {
    Ref at = kResourceClaims.in(key.ns);
    const auto created = co_await create(std::move(at), std::move(missing.claim));
    if (created) {
      outcome.wrote(claims_, **created);
      plan.found.emplace_back(missing.entry, (*created)->name());
    } else if (!namespace_terminating(created.error())) {
      report_error(*pod, missing.entry, "create ResourceClaim : " + created.error().message);
      outcome.retry = created.error();
    }
  }
  if (!plan.found.empty()) {
    std::vector<std::pair<std::string, std::string>> found = std::move(plan.found);
    const auto reported = co_await report(pod, std::move(found), &outcome);
    if (!reported) outcome.retry = reported.error();
  }
  for (const ObjectPtr& claim : plan.reserve) {
    Value status = (*claim)["status"];
    status.member("reservedFor").push_back(consumer(*pod));
    const auto stored = co_await store_status(claims_, claim, std::move(status), &outcome);
    if (!stored) outcome.retry = stored.error();
  }
  co_return outcome;
}

Task<Result<void>> PodClaimController::report(
    ObjectPtr pod, std::vector<std::pair<std::string, std::string>> claims,
    Outcome* outcome) const {
  Value patch = Value::object();
  patch.member("metadata").set("uid", pod->uid());
  // With an outdated pod, this could replace a claim that is already in use.
  patch.member("metadata").set("resourceVersion", pod->resource_version());
  Value& statuses = patch.member("status").member("resourceClaimStatuses");
  for (const auto& [entry, claim] : claims) {
    statuses.push_back(
        Value::object({{"name", Value(entry)}, {"resourceClaimName", Value(claim)}}));
  }
  Ref at = resources::kPods.at(pod->key()).sub("status");
  client::WriteOptions options;
  const auto reported = co_await context_.client->patch(std::move(at), api::PatchType::strategic,
                                                        std::move(patch), options);
  if (reported) {
    outcome->wrote(pods_, **reported);
  } else if (reported.error().code != Code::not_found) {
    co_return reported.error();
  }
  co_return Result<void>{};
}

// Claims are given back when their last pod is done.
class ResourceClaimController final : public LoopController {
 public:
  explicit ResourceClaimController(Context context)
      : LoopController(context),
        pods_(informer(resources::kPods)),
        claims_(informer(kResourceClaims)) {
    claims_.add_index(kClaimsByConsumer, [](const api::Object& claim) {
      std::vector<std::string> uids;
      for (const Value& one : claim["status"]["reservedFor"].items()) {
        uids.push_back(one["uid"].as_string());
      }
      return uids;
    });
  }

  std::string_view name() const override { return "resourceclaim-lifecycle"; }

  void watch(WorkQueue& queue) override {
    claims_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
      if (current) queue.add(current->key());
    });
    pods_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const api::Object& pod = current ? *current : *previous;
      if (!has_claims(pod) || (current && !pod_done(pod))) return;
      for (const std::string& claim : claims_of(pod)) queue.add({pod.ns(), claim});
      // The pod's status may name another claim by now than the one that is reserved for it.
      for (const ObjectPtr& claim : claims_.by_index(kClaimsByConsumer, pod.uid())) {
        queue.add(claim->key());
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<Result<bool>> is_done(std::string ns, std::string name, std::string uid) const;
  Task<Result<void>> remove_finalizer(ObjectPtr claim, Outcome* outcome) const;

  Informer& pods_;
  Informer& claims_;
};

// A pod that the cache does not know may be too new for it.
Task<Result<bool>> ResourceClaimController::is_done(std::string ns, std::string name,
                                                    std::string uid) const {
  ObjectPtr pod = pods_.get(ns, name);
  if (!pod) {
    Ref at = resources::kPods.at(ns, name);
    const auto found = co_await context_.client->get(std::move(at));
    if (!found && found.error().code != Code::not_found) co_return found.error();
    if (found) pod = *found;
  }
  co_return !pod || pod->uid() != uid || pod_done(*pod);
}

Task<Result<Outcome>> ResourceClaimController::reconcile(NamespacedName key) {
  Outcome outcome;
  ObjectPtr claim = claims_.get(key);
  if (!claim) co_return outcome;
  std::set<std::string> done;
  for (const Value& consumer : (*claim)["status"]["reservedFor"].items()) {
    if (consumer["resource"].as_string() != "pods" || !consumer["apiGroup"].as_string().empty()) {
      continue;
    }
    std::string name = consumer["name"].as_string();
    std::string uid = consumer["uid"].as_string();
    SKIFF_CO_TRY(const bool ended, co_await is_done(key.ns, std::move(name), uid));
    if (ended) done.insert(uid);
  }
  const Value* owner = owning_pod(*claim);
  ResourceClaimPlan plan = plan_claim(
      *claim, done, owner != nullptr ? pods_.get(key.ns, (*owner)["name"].as_string()) : nullptr);
  if (plan.status) {
    const auto written = co_await update_status(kResourceClaims, claim, std::move(*plan.status));
    if (!written && written.error().code == Code::not_found) co_return outcome;
    if (!written) co_return written.error();
    claim = *written;
    outcome.wrote(claims_, *claim);
  }
  if (plan.remove_finalizer) {
    SKIFF_CO_CHECK(co_await remove_finalizer(claim, &outcome));
  }
  if (plan.remove) {
    const auto removed = co_await remove(kResourceClaims, claim);
    if (!removed && removed.error().code != Code::not_found) co_return removed.error();
    outcome.removed(claims_, *claim);
  }
  co_return outcome;
}

Task<Result<void>> ResourceClaimController::remove_finalizer(ObjectPtr claim,
                                                             Outcome* outcome) const {
  Value document = claim->root();
  Value left = Value::array();
  for (const Value& f : document["metadata"]["finalizers"].items()) {
    if (f.as_string() != kResourceClaimFinalizer) left.push_back(f);
  }
  const bool can_delete = left.empty() && claim->deleting();
  Value& metadata = document.member("metadata");
  if (left.empty()) {
    metadata.erase("finalizers");
  } else {
    metadata.set("finalizers", std::move(left));
  }
  Ref at = kResourceClaims.at(claim->key());
  const auto written = co_await update(std::move(at), std::move(document));
  if (!written) {
    if (written.error().code != Code::not_found) co_return written.error();
  } else if (can_delete) {
    outcome->removed(claims_, *claim);
  } else {
    outcome->wrote(claims_, **written);
  }
  co_return Result<void>{};
}

}  // namespace

std::unique_ptr<Controller> make_pod_resource_claims(Context context, const Options&) {
  return std::make_unique<PodClaimController>(context);
}

std::unique_ptr<Controller> make_resource_claim_controller(Context context, const Options&) {
  return std::make_unique<ResourceClaimController>(context);
}

}  // namespace skiff::controllers
