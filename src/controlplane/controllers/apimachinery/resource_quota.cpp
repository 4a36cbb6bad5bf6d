// The ResourceQuota controller reports usage in each quota's status. The status is informational:
// admission enforces quotas with its own counts.
//
// Usage is updated incrementally, so the cost of a change does not depend on the number of objects.
#include "custom_resources.hpp"
#include "skiff/api/editors/apiextensions.hpp"
#include "skiff/api/quota.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/api/views/resource.hpp"

namespace skiff::controllers {
namespace {

using api::GroupResource;
using api::QuotaTally;

class ResourceQuotaController final : public LoopController {
 public:
  explicit ResourceQuotaController(Context context) : LoopController(context, "resourcequota") {
    // Other controllers watch these anyway. Further resources are watched once a quota names them.
    for (const Ref& ref : {resources::kPods, resources::kServices, resources::kResourceQuotas}) {
      track_usage(informer(ref));
    }
    on_change(definitions_, [this](const auto& previous, const auto& current) {
      crd_changed(current ? *current : *previous, !current);
    });
    watches(claims_, [this](auto claim) { return quotas_.in_namespace(claim.ns()); });
    watches(device_classes_, [this](auto) { return quotas_.all(); });
  }

  void start(TaskGroup& group) override {
    group_ = &group;
    LoopController::start(group);
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  // Updates the usage totals from the informer's events.
  void track_usage(Informer& source);
  void object_changed(const GroupResource& group_resource, const ObjectPtr& previous,
                      const ObjectPtr& current);
  void crd_changed(Crd definition, bool deleted);
  std::optional<Ref> ref_of(const GroupResource& group_resource) const;
  Task<Result<void>> open_sources(std::set<GroupResource> group_resources);
  void close_source(const GroupResource& group_resource);
  void close_unused_sources();
  QuotaTally count(const std::string& ns, corev1::ResourceQuotaSpec spec) const;
  void add_claimed_devices(const std::string& ns, api::ResourceList& used) const;

  CachedResource<corev1::ResourceQuota> quotas_ = reconciles<corev1::ResourceQuota>();
  CachedResource<Crd> definitions_ = resource<Crd>();
  CachedResource<api::resourcev1::ResourceClaim> claims_ =
      resource<api::resourcev1::ResourceClaim>();
  CachedResource<api::resourcev1::DeviceClass> device_classes_ =
      resource<api::resourcev1::DeviceClass>();
  TaskGroup* group_ = nullptr;
  std::map<GroupResource, Informer*> sources_;
  // Each ends with the last quota that names its resource, or with its CRD.
  std::map<GroupResource, Informer> own_sources_;
  std::map<NamespacedName, QuotaTally> tallies_;
};

void ResourceQuotaController::track_usage(Informer& source) {
  const GroupResource group_resource{source.ref().group, source.ref().resource};
  sources_[group_resource] = &source;
  source.add_handler([this, group_resource](const ObjectPtr& previous, const ObjectPtr& current) {
    object_changed(group_resource, previous, current);
  });
}

void ResourceQuotaController::object_changed(const GroupResource& group_resource,
                                             const ObjectPtr& previous, const ObjectPtr& current) {
  if (tallies_.empty()) return;
  const auto& ns = (current ? current : previous)->ns();
  for (auto at = tallies_.lower_bound({ns, ""}); at != tallies_.end() && at->first.ns == ns; ++at) {
    const bool differs = at->second.change(group_resource, previous ? &previous->root() : nullptr,
                                           current ? &current->root() : nullptr);
    if (differs) enqueue(at->first);
  }
}

// A CRD was added, removed or is served in another version, so recount the quotas that refer to it.
void ResourceQuotaController::crd_changed(Crd definition, bool deleted) {
  const auto custom = custom_resource(definition);
  if (!custom) return;
  const GroupResource group_resource{custom->ref.group, custom->ref.resource};
  const auto source = sources_.find(group_resource);
  if (!deleted && source != sources_.end() && source->second->ref().version == custom->ref.version)
    return;
  close_source(group_resource);
}

// Tallies that include `group_resource` are counted again.
void ResourceQuotaController::close_source(const GroupResource& group_resource) {
  if (own_sources_.erase(group_resource) > 0) sources_.erase(group_resource);
  std::erase_if(tallies_, [&](const auto& entry) {
    if (!entry.second.group_resources().contains(group_resource)) return false;
    enqueue(entry.first);
    return true;
  });
}

void ResourceQuotaController::close_unused_sources() {
  std::set<GroupResource> unused;
  for (const auto& [group_resource, source] : own_sources_) unused.insert(group_resource);
  for (const auto quota : quotas_.all()) {
    if (unused.empty()) break;
    const QuotaTally tally(quota->spec().json());
    for (const GroupResource& group_resource : tally.group_resources())
      unused.erase(group_resource);
  }
  for (const GroupResource& group_resource : unused) close_source(group_resource);
}

std::optional<Ref> ResourceQuotaController::ref_of(const GroupResource& group_resource) const {
  if (const api::Resource* r =
          api::storage_resource(group_resource.group, group_resource.resource)) {
    if (!r->namespaced) return std::nullopt;
    return Ref{group_resource.group, std::string(r->version), group_resource.resource, "", "", ""};
  }
  const auto definition =
      definitions_.get("", group_resource.resource + "." + group_resource.group);
  const auto custom = custom_resource(*definition);
  if (!custom || !custom->namespaced) return std::nullopt;
  return custom->ref;
}

// Waits until there is a cache of each resource that exists, or fails for those that have none yet.
Task<Result<void>> ResourceQuotaController::open_sources(std::set<GroupResource> group_resources) {
  for (const GroupResource& group_resource : group_resources) {
    if (const auto ref = ref_of(group_resource); ref && !sources_.contains(group_resource)) {
      Informer& own = own_sources_.try_emplace(group_resource, context_.env, *context_.client, *ref)
                          .first->second;
      // Of these resources, only claims have a usage besides their number.
      if (ref->resource != "persistentvolumeclaims" && ref->resource != "resourceclaims")
        own.set_transform(client::only_metadata);
      track_usage(own);
      own.start_scoped(*group_);
    }
  }
  // A resource that cannot be listed must not occupy the workers that other quotas need.
  for (const GroupResource& group_resource : group_resources) {
    if (const auto source = sources_.find(group_resource); source != sources_.end())
      SKIFF_CO_CHECK(co_await source->second->wait_synced(5s));
  }
  co_return Result<void>();
}

QuotaTally ResourceQuotaController::count(const std::string& ns,
                                          corev1::ResourceQuotaSpec spec) const {
  QuotaTally tally(spec.json());
  for (const GroupResource& group_resource : tally.group_resources()) {
    const auto source = sources_.find(group_resource);
    if (source == sources_.end()) continue;
    for (const ObjectPtr& object : source->second->in_namespace(ns)) {
      tally.change(group_resource, nullptr, &object->root());
    }
  }
  return tally;
}

void ResourceQuotaController::add_claimed_devices(const std::string& ns,
                                                  api::ResourceList& used) const {
  if (std::ranges::none_of(used,
                           [](const auto& entry) { return api::is_extended_quota(entry.first); }))
    return;
  const auto find_pod = [&](const std::string& name) {
    return sources_.at({"", "pods"})->get(ns, name);
  };
  for (const auto& [name, count] :
       api::claimed_extended_resources(claims_.untyped().in_namespace(ns),
                                       device_classes_.untyped().in_namespace(""), find_pod)) {
    if (const auto at = used.find(name); at != used.end()) at->second += count;
  }
}

Task<Result<Outcome>> ResourceQuotaController::reconcile(NamespacedName key) {
  Outcome outcome;
  auto quota = quotas_.get(key);
  auto at = tallies_.find(key);
  if (quota && (at == tallies_.end() || !(at->second.spec() == quota->spec().json()))) {
    std::set<GroupResource> group_resources = QuotaTally(quota->spec().json()).group_resources();
    // If one fails, the other resources are reported meanwhile.
    retry_if_failed(co_await open_sources(std::move(group_resources)), &outcome);
    // Count from the caches without yielding; events keep the totals current afterwards.
    quota = quotas_.get(key);
    if (quota) {
      at = tallies_.insert_or_assign(key, count(key.ns, quota->spec())).first;
    }
  }
  if (!quota) {
    tallies_.erase(key);
    close_unused_sources();
    co_return outcome;
  }
  QuotaTally& tally = at->second;
  tally.release_stuck_pods(now());
  if (const auto next = tally.next_stuck_time()) outcome.requeue_after = *next - now() + 1s;

  api::ResourceList used = tally.used();
  std::erase_if(used, [&](const auto& entry) {
    const auto source =
        sources_.find(api::quota_group_resource(entry.first).value_or(GroupResource()));
    return source == sources_.end() || !source->second->synced();
  });
  if (!tally.has_scopes()) add_claimed_devices(key.ns, used);
  if (outcome.retry) tallies_.erase(at);
  Document<corev1::ResourceQuotaStatus> status;
  if (!quota->spec().hard().empty()) status.edit().set_hard(quota->spec().hard());
  if (!used.empty()) status.edit().set_used(Document<api::MapView<Value>>(api::to_value(used)));
  SKIFF_CO_CHECK(co_await quotas_.store_status(quota, std::move(status), &outcome));
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_resource_quota(Context context, const Options&) {
  return std::make_unique<ResourceQuotaController>(context);
}

}  // namespace skiff::controllers
