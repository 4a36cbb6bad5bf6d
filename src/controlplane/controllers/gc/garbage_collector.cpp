// Garbage collector: deletes objects whose owners are gone, and carries out foreground and
// orphaning deletion. The rules are upstream's ("Garbage Collection" in the documentation; the
// finalizers foregroundDeletion and orphan are part of the API).
#include <cstring>
#include <deque>

#include "controller.hpp"
#include "custom_resources.hpp"
#include "gc/owner_graph.hpp"
#include "objects.hpp"
#include "pod_tally.hpp"
#include "skiff/api/client/reflector.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/views/apiregistration.hpp"

namespace skiff::controllers {
namespace {

using AnyObject = Ptr<metav1::PartialObjectMetadata>;
using ApiServicePtr = Ptr<api::apiregistrationv1::APIService>;

constexpr const char* kForeground = "foregroundDeletion";
constexpr const char* kOrphan = "orphan";
constexpr const char* kApiServiceNamespace = "server";  // key namespace for APIService discovery
constexpr Duration kRecheckPeriod = 1min;               // aggregated discovery has no change events
constexpr Duration kSyncTimeout = 30s;  // for a first list that depends on another server
constexpr std::size_t kWorkers = 16;
constexpr std::size_t kMaxOwnerSearches = 3;  // for one dependent
// Resources that are remembered after they were last served, so that the dependents of a deleted
// CRD's objects can be collected.
constexpr std::size_t kMaxFormerResources = 128;

// An object's owners, classified by how their references are handled.
struct Owners {
  std::vector<std::string> solid;
  std::vector<std::string> dangling;  // the owner is gone
  std::vector<std::string> waiting;   // the owner waits for its dependents to be deleted
};

class GarbageCollector final : public LoopController {
 public:
  GarbageCollector(Context context, ReadApi read_api)
      : LoopController(context, "garbagecollector"),
        read_api_(std::move(read_api)),
        sinks_changed_(context.env.executor) {
    // Events are many, short-lived, and neither owners nor dependents.
    std::erase_if(resources_, [](const CustomResource& r) { return r.kind == "Event"; });
    built_in_count_ = resources_.size();
    for (std::size_t i = 0; i < resources_.size(); ++i) {
      sinks_.push_back(std::make_unique<Sink>(this, static_cast<std::uint16_t>(i)));
    }
    on_change(definitions_, [this](const auto& previous, const auto& current) {
      if (const auto custom = custom_resource(*current))
        return start_monitor(*custom, Origin::local);
      if (const auto custom = custom_resource(*previous))
        stop_monitor(*custom, current ? State::unserved : State::deleted);
    });
    if (!read_api_) return;
    watches(api_services_, [](auto service) {
      return NamespacedName{kApiServiceNamespace,
                            service.spec().has_service() ? service.name() : ""};
    });
  }

  void start(TaskGroup& group) override {
    group_ = &group;
    client::LoopOptions options;
    options.workers = kWorkers;
    // If the CRDs are cached already, this adds their sinks, which start_monitor() starts.
    client::run_reconciler(context_.env, group, *this, *context_.informers, options);
    for (std::size_t i = 0; i < built_in_count_; ++i) {
      const Ref& ref = resources_[i].ref;
      group.spawn("garbage collector " + ref.resource,
                  client::reflect(context_.env, context_.client, ref, {}, sinks_[i].get()));
    }
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  enum class Origin : std::uint8_t { local, aggregated };
  enum class State : std::uint8_t {
    served,
    unserved,  // its objects may exist, but cannot be read
    deleted,   // its CRD and all its objects are gone
  };

  // Feeds one resource into the graph.
  struct Sink final : client::WatchSink {
    Sink(GarbageCollector* c, std::uint16_t r) : collector(c), resource(r) {}
    void list_begin() override { present.clear(); }
    void list_page(std::vector<ObjectPtr> objects) override;
    void list_end(std::int64_t) override;
    void list_failed(const Error& error) override;
    void changes(std::span<const client::WatchEvent> events) override;
    void on_progress(std::int64_t) override {}
    void observe(const ObjectPtr& object) const;

    GarbageCollector* collector;
    std::uint16_t resource;
    bool synced = false;
    bool overdue = false;  // its first list timed out, so nothing waits for it
    bool missing = false;  // overdue with not_found, which a lookup of an owner would return too
    TimePoint started{};
    State state = State::served;
    Origin origin = Origin::local;
    unsigned generation = 0;        // a change ends the reflector
    std::set<std::string> present;  // the UIDs seen during a relist
  };

  void enqueue_candidates(const GcCandidates& candidates) {
    for (const GcCandidate& candidate : candidates) {
      // An owner that waits for its dependents visits all of them.
      const GraphNode* node = graph_.find(candidate.uid);
      const std::size_t visits =
          node && node->foreground ? graph_.count_dependents(candidate.uid) : 0;
      enqueue({candidate.orphan ? kOrphan : "", candidate.uid}, batch_period(visits));
    }
  }
  void replace_objects(std::uint16_t resource, const std::set<std::string>& present) {
    enqueue_candidates(graph_.replace(resource, present));
    std::erase_if(unresolved_, [&](const std::string& uid) { return !graph_.find(uid); });
  }
  std::optional<std::uint16_t> resource_of(metav1::OwnerReference reference) const;
  std::size_t index_of(const Ref& ref) const;  // resources_.size() if it is unknown
  std::size_t forget_oldest_resource();        // of former_; returns its index, for reuse
  // Handles a custom resource that is new, or is now served in another version.
  void start_monitor(const CustomResource& custom, Origin origin);
  void stop_monitor(const CustomResource& custom, State state);
  // Updates the resources that the aggregated API server of this APIService provides.
  Task<Result<Outcome>> sync_api_service(std::string service);
  Task<void> mark_overdue_after_timeout(Sink* sink);
  Task<void> reflect_generation(Sink* sink, unsigned generation);
  client::Resource<metav1::PartialObjectMetadata> objects_of(std::uint16_t resource) const {
    return client::Resource<metav1::PartialObjectMetadata>(*context_.client,
                                                           resources_[resource].ref);
  }
  // Reads an object from the API. Null if it is gone, or if its name now has another UID.
  Task<Result<AnyObject>> get_live(std::uint16_t resource, NamespacedName key, std::string uid);
  // Searches all namespaces, since the graph lacks most owners. False if that fails.
  Task<bool> exists_anywhere(std::uint16_t resource, std::string name, std::string uid);

  Task<Result<void>> attempt_to_delete(GraphNode node);
  Task<Result<Owners>> classify(AnyObject object, bool namespaced);
  Task<Result<void>> process_foreground_deletion(GraphNode node);
  Task<Result<void>> delete_object(std::uint16_t resource, AnyObject object, std::string policy);
  Task<Result<void>> drop_references(std::uint16_t resource, AnyObject object,
                                     std::vector<std::string> owners);
  Task<Result<void>> unblock_and_delete(std::uint16_t resource, AnyObject object);
  Task<Result<void>> orphan_dependents(GraphNode node);
  Task<Result<void>> remove_finalizer(GraphNode node, const char* finalizer);

  CachedResource<Crd> definitions_ = resource<Crd>();
  CachedResource<api::apiregistrationv1::APIService> api_services_ =
      resource<api::apiregistrationv1::APIService>();
  ReadApi read_api_;
  std::map<std::string, std::vector<CustomResource>> aggregated_;  // resources by APIService
  TaskGroup* group_ = nullptr;
  std::vector<CustomResource> resources_ = deletable_built_in_resources();  // others follow
  std::size_t built_in_count_ = 0;
  std::deque<std::size_t> former_;  // those that are not in State::served, oldest first
  std::vector<std::unique_ptr<Sink>> sinks_;
  Signal sinks_changed_;
  metrics::Counter& examined_ = examined_objects(context_.env, "garbagecollector");
  OwnerGraph graph_;
  std::set<std::string> unresolved_;  // the UIDs of objects with an owner of an unknown kind
  // The UIDs of Leases that an object of a first list names as owners, until they are found. A
  // start drops damaged Leases, so the absence of these does not prove that they were deleted.
  std::set<std::string> unconfirmed_leases_;
  std::string last_not_found_;  // an owner's UID, so that its dependents do not all search for it
};

// A fast check on the raw JSON, so that objects without owners are never parsed. Inside string
// values the quotes are escaped, so they do not match.
bool may_need_graph_node(const api::Object& object) {
  const std::string_view json = object.json();
  const auto contains = [&](std::string_view name) {  // find() would stop at each quote
    return ::memmem(json.data(), json.size(), name.data(), name.size()) != nullptr;
  };
  return contains("\"ownerReferences\"") || contains("\"deletionTimestamp\"");
}

void GarbageCollector::Sink::observe(const ObjectPtr& object) const {
  // An object that is in the graph may have lost its last owner.
  if (!may_need_graph_node(*object) && !(synced && collector->graph_.has_any(resource))) return;
  const AnyObject typed(object);
  for (const auto owner : typed->metadata().owner_references()) {
    if (!synced && owner.kind() == "Lease" && owner.api_version() == "coordination.k8s.io/v1")
      collector->unconfirmed_leases_.insert(owner.uid());
  }
  collector->enqueue_candidates(collector->graph_.put(GraphNode::from(resource, *typed)));
}

void GarbageCollector::Sink::list_page(std::vector<ObjectPtr> objects) {
  for (const ObjectPtr& object : objects) {
    if (synced) present.insert(object->uid());
    observe(object);
  }
}

void GarbageCollector::Sink::list_end(std::int64_t) {
  if (synced) {
    collector->replace_objects(resource, present);
    present.clear();
    return;
  }
  synced = true;
  if (std::exchange(missing, false)) {
    for (const std::string& uid : std::exchange(collector->unresolved_, {}))
      collector->enqueue({"", uid});
  }
  collector->sinks_changed_.notify_all();
}

// A CRD that is quarantined, or whose conversion webhook fails, must not stop the collection of all
// other kinds.
void GarbageCollector::Sink::list_failed(const Error& error) {
  const bool is_missing = !synced && error.code == Code::not_found;
  if (resource < collector->built_in_count_ || (error.code != Code::internal && !is_missing) ||
      collector->context_.env.clock->now() - started < kSyncTimeout)
    return;
  overdue = true;
  missing = missing || is_missing;
  collector->sinks_changed_.notify_all();
}

void GarbageCollector::Sink::changes(std::span<const client::WatchEvent> events) {
  for (const client::WatchEvent& event : events) {
    if (event.type == client::WatchEvent::Type::deleted) {
      collector->enqueue_candidates(collector->graph_.erase(event.object->uid()));
      collector->unresolved_.erase(event.object->uid());
    } else {
      observe(event.object);
    }
  }
}

std::size_t GarbageCollector::index_of(const Ref& ref) const {
  const auto known = std::ranges::find_if(resources_, [&](const CustomResource& r) {
    return r.ref.group == ref.group && r.ref.resource == ref.resource;
  });
  return static_cast<std::size_t>(known - resources_.begin());
}

std::size_t GarbageCollector::forget_oldest_resource() {
  const std::size_t oldest = former_.front();
  if (sinks_[oldest]->state == State::deleted) return oldest;
  // Its objects may still exist, so a deleted resource of its kind proves no owner to be gone.
  for (const std::size_t other : former_) {
    if (resources_[other].kind == resources_[oldest].kind &&
        resources_[other].ref.group == resources_[oldest].ref.group)
      sinks_[other]->state = State::unserved;
  }
  return oldest;
}

void GarbageCollector::start_monitor(const CustomResource& custom, Origin origin) {
  std::size_t index = index_of(custom.ref);
  if (index == resources_.size() && former_.size() >= kMaxFormerResources)
    index = forget_oldest_resource();
  std::erase(former_, index);
  if (index == resources_.size()) {
    if (index > UINT16_MAX) return;  // more kinds than the graph can number
    resources_.push_back({});
    sinks_.push_back(std::make_unique<Sink>(this, static_cast<std::uint16_t>(index)));
  } else if (sinks_[index]->state != State::served) {
    sinks_[index]->synced = sinks_[index]->overdue = sinks_[index]->missing = false;
  } else if (origin == Origin::aggregated || index < built_in_count_ ||
             resources_[index].ref.version == custom.ref.version) {
    return;  // each version of an aggregated resource has an APIService, and one is enough
  }
  Sink* sink = sinks_[index].get();
  resources_[index] = custom;
  sink->state = State::served;
  sink->origin = origin;
  sink->started = context_.env.clock->now();
  ++sink->generation;
  for (const std::string& uid : std::exchange(unresolved_, {})) enqueue({"", uid});
  sinks_changed_.notify_all();
  if (origin == Origin::aggregated)
    group_->spawn("sync timeout of " + custom.ref.resource, mark_overdue_after_timeout(sink));
  group_->spawn("garbage collector " + custom.ref.resource,
                reflect_generation(sink, sink->generation));
}

void GarbageCollector::stop_monitor(const CustomResource& custom, State state) {
  const std::size_t index = index_of(custom.ref);
  if (index == resources_.size() || index < built_in_count_) return;
  std::erase(former_, index);
  former_.push_back(index);
  sinks_[index]->state = state;
  ++sinks_[index]->generation;
  replace_objects(static_cast<std::uint16_t>(index), {});
  sinks_changed_.notify_all();
}

Task<void> GarbageCollector::reflect_generation(Sink* sink, unsigned generation) {
  const auto until_replaced = [](GarbageCollector* self, Sink* s, unsigned own) -> Task<void> {
    while (s->generation == own) co_await self->sinks_changed_.wait();
  };
  Ref ref = resources_[sink->resource].ref;
  co_await race(
      client::reflect(context_.env, context_.client, std::move(ref), client::ListOptions{}, sink),
      until_replaced(this, sink, generation));
}

Task<void> GarbageCollector::mark_overdue_after_timeout(Sink* sink) {
  co_await context_.env.clock->sleep_for(kSyncTimeout);
  sink->overdue = true;
  sinks_changed_.notify_all();
}

// An unavailable server keeps its known resources, because its objects may own local ones.
Task<Result<Outcome>> GarbageCollector::sync_api_service(std::string name) {
  Outcome outcome;
  const ApiServicePtr service = api_services_.get("", name);
  std::vector<CustomResource> served;
  if (service->spec().has_service()) {
    if (!api::is_condition_true(*service, "Available")) co_return outcome;
    SKIFF_CO_TRY(served, co_await discover_deletable(read_api_, service->spec().group(),
                                                     service->spec().version(), "watch"));
    outcome.requeue_after = kRecheckPeriod;
  }
  std::vector<CustomResource>& before = aggregated_[name];
  for (const CustomResource& old_resource : before) {
    const bool still_served = std::ranges::any_of(served, [&](const CustomResource& r) {
      return r.ref.resource == old_resource.ref.resource;
    });
    if (!still_served) stop_monitor(old_resource, State::unserved);
  }
  for (const CustomResource& custom : served) start_monitor(custom, Origin::aggregated);
  before = std::move(served);
  if (before.empty()) aggregated_.erase(name);
  co_return outcome;
}

Task<Result<Outcome>> GarbageCollector::reconcile(NamespacedName key) {
  if (key.ns == kApiServiceNamespace) co_return co_await sync_api_service(std::move(key.name));
  // In an incomplete graph, owners would seem to have no dependents.
  const auto is_ready = [](const auto& s) {
    return s->synced || s->overdue || s->state != State::served;
  };
  while (!std::ranges::all_of(sinks_, is_ready)) co_await sinks_changed_.wait();
  const GraphNode* node = graph_.find(key.name);
  if (node == nullptr) co_return Outcome{};
  GraphNode copy = *node;
  Outcome outcome;
  outcome.pending = copy.foreground;
  if (key.ns == kOrphan) {
    SKIFF_CO_CHECK(co_await orphan_dependents(std::move(copy)));
  } else {
    SKIFF_CO_CHECK(co_await attempt_to_delete(std::move(copy)));
  }
  co_return outcome;
}

Task<Result<AnyObject>> GarbageCollector::get_live(std::uint16_t resource, NamespacedName key,
                                                   std::string uid) {
  Result<AnyObject> live = co_await objects_of(resource).get(key);
  if (live) co_return (*live)->uid() == uid ? *live : AnyObject();
  if (live.error().code != Code::not_found) co_return live;
  // A version of a CRD that is no longer served is not found either, but that error names no
  // object. An aggregated server need not name it.
  const Sink& sink = *sinks_[resource];
  const bool trusted = resource < built_in_count_ || sink.state == State::deleted ||
                       (sink.origin == Origin::aggregated && sink.state == State::served);
  const bool names_object = live.error().details && !live.error().details->name.empty();
  if (names_object || trusted) co_return AnyObject();
  co_return Error{Code::unavailable, live.error().message};
}

Task<bool> GarbageCollector::exists_anywhere(std::uint16_t resource, std::string name,
                                             std::string uid) {
  if (!resources_[resource].namespaced || graph_.is_deleted(uid) || uid == last_not_found_)
    co_return false;
  client::ListOptions options;
  options.field_selector = "metadata.name=" + name;
  options.limit = 500;
  const Ref ref = resources_[resource].ref;
  const Result<client::List> list = co_await context_.client->list(ref, options);
  const auto is_owner = [&](const ObjectPtr& object) { return object->uid() == uid; };
  if (list && std::ranges::any_of(list->items, is_owner)) co_return true;
  last_not_found_ = uid;
  co_return false;
}

Task<Result<void>> GarbageCollector::attempt_to_delete(GraphNode node) {
  if (node.deleting && !node.foreground) co_return Result<void>{};
  SKIFF_CO_TRY(const AnyObject object, co_await get_live(node.resource, node.key, node.uid));
  if (!object) {
    enqueue_candidates(graph_.erase(node.uid));
    co_return Result<void>{};
  }
  if (node.foreground) co_return co_await process_foreground_deletion(std::move(node));
  SKIFF_CO_TRY(Owners owners, co_await classify(object, resources_[node.resource].namespaced));
  if (!owners.solid.empty()) {
    std::vector<std::string> drop = std::move(owners.dangling);
    drop.insert(drop.end(), owners.waiting.begin(), owners.waiting.end());
    if (drop.empty()) co_return Result<void>{};
    co_return co_await drop_references(node.resource, object, std::move(drop));
  }
  if (owners.dangling.empty() && owners.waiting.empty()) co_return Result<void>{};
  const std::vector<const GraphNode*> dependents = graph_.dependents(node.uid);
  if (!owners.waiting.empty() && !dependents.empty()) {
    // Breaks a cycle of owners that all wait for each other.
    const bool cycle =
        std::ranges::any_of(dependents, [](const GraphNode* d) { return d->foreground; });
    if (cycle) co_return co_await unblock_and_delete(node.resource, object);
    co_return co_await delete_object(node.resource, object, "Foreground");
  }
  std::string policy = object->has_finalizer(kForeground) ? "Foreground" : "Background";
  if (object->has_finalizer(kOrphan)) policy = "Orphan";
  co_return co_await delete_object(node.resource, object, std::move(policy));
}

// The resource an owner reference names. Owners may be named in any version of their group.
std::optional<std::uint16_t> GarbageCollector::resource_of(metav1::OwnerReference reference) const {
  const auto version = api::GroupVersion::parse(reference.api_version());
  if (!version) return std::nullopt;
  // A deleted resource shows that the owner is gone only if no other resource has its kind now.
  std::optional<std::uint16_t> deleted;
  bool unserved = false;
  for (std::size_t i = 0; i < resources_.size(); ++i) {
    if (resources_[i].kind != reference.kind() || resources_[i].ref.group != version->group)
      continue;
    const Sink& sink = *sinks_[i];
    if (sink.state == State::served && sink.missing) return std::nullopt;
    if (sink.state == State::served) return sink.resource;
    if (sink.state == State::deleted) deleted = sink.resource;
    if (sink.state == State::unserved) unserved = true;
  }
  if (unserved) return std::nullopt;
  return deleted;
}

Task<Result<Owners>> GarbageCollector::classify(AnyObject object, bool namespaced) {
  Owners owners;
  bool is_first = true;
  for (const auto reference : object->metadata().owner_references()) {
    // A lookup in this process does not suspend, and its owner may be large.
    if (!std::exchange(is_first, false)) co_await yield();
    const std::string uid = reference.uid();
    const std::optional<std::uint16_t> resource = resource_of(reference);
    const auto report_invalid_namespace = [&] {
      event(*object, "Warning", "OwnerRefInvalidNamespace",
            fmt::format("The owner {} {} does not exist in namespace \"{}\"", reference.kind(),
                        reference.name(), object->ns()));
    };
    const bool is_invalid = resource && resources_[*resource].namespaced && !namespaced;
    if (is_invalid) report_invalid_namespace();
    if (!resource && graph_.find(object->uid())) unresolved_.insert(object->uid());
    if (!resource || is_invalid) co_return Owners();  // nothing is decided without all owners
    NamespacedName key{resources_[*resource].namespaced ? object->ns() : "", reference.name()};
    SKIFF_CO_TRY(const AnyObject owner, co_await get_live(*resource, std::move(key), uid));
    if (!owner && unconfirmed_leases_.contains(uid) && !graph_.is_deleted(uid)) {
      event(*object, "Warning", "OwnerMissing",
            fmt::format("The owner Lease {} is missing, and may have been lost rather than "
                        "deleted; delete this object if it is not needed",
                        reference.name()));
      co_return Owners();
    }
    unconfirmed_leases_.erase(uid);
    if (!owner) {
      // A slow earlier lookup may have verified the owner after its deletion was seen.
      graph_.mark_unverified(uid);
      owners.dangling.push_back(uid);
      if (owners.dangling.size() > kMaxOwnerSearches) continue;
      if (co_await exists_anywhere(*resource, reference.name(), uid)) report_invalid_namespace();
      continue;
    }
    graph_.mark_verified(uid, *resource, owner_location(object->ns(), reference));
    const bool waits = owner->deleting() && owner->has_finalizer(kForeground);
    (waits ? owners.waiting : owners.solid).push_back(uid);
  }
  co_return owners;
}

// Foreground deletion: the owner is deleted once it has no blocking dependents.
Task<Result<void>> GarbageCollector::process_foreground_deletion(GraphNode node) {
  const std::vector<const GraphNode*> blocking = graph_.blocking_dependents(node.uid);
  examined_.add(blocking.size());
  if (blocking.empty()) {
    co_return co_await remove_finalizer(std::move(node), kForeground);
  }
  for (const GraphNode* dependent : blocking) {
    if (!dependent->foreground && !dependent->deleting) enqueue({"", dependent->uid});
  }
  co_return Result<void>{};
}

Task<Result<void>> GarbageCollector::delete_object(std::uint16_t resource, AnyObject object,
                                                   std::string policy) {
  client::DeleteOptions options;
  options.propagation_policy = std::move(policy);
  // If its owners have changed since they were classified, they must be classified again.
  options.resource_version = object->resource_version();
  co_return ignore_error(Code::not_found, co_await objects_of(resource).remove(object, options));
}

Task<Result<void>> GarbageCollector::drop_references(std::uint16_t resource, AnyObject object,
                                                     std::vector<std::string> owners) {
  std::ranges::sort(owners);
  const auto written = co_await objects_of(resource).edit(object, [&](auto edit) {
    edit.metadata().owner_references().erase_if(
        [&](auto reference) { return std::ranges::binary_search(owners, reference.uid()); });
  });
  co_return ignore_error(Code::not_found, written);
}

Task<Result<void>> GarbageCollector::unblock_and_delete(std::uint16_t resource, AnyObject object) {
  const auto objects = objects_of(resource);
  SKIFF_CO_TRY(const AnyObject latest, co_await objects.edit(object, [](auto edit) {
    for (const auto reference : edit.metadata().owner_references().items()) {
      if (reference.view().block_owner_deletion()) reference.set_block_owner_deletion(false);
    }
  }));
  co_return co_await delete_object(resource, latest, "Foreground");
}

Task<Result<void>> GarbageCollector::orphan_dependents(GraphNode node) {
  std::vector<GraphNode> dependents;
  for (const GraphNode* d : graph_.dependents(node.uid))
    dependents.push_back({d->uid, d->resource, d->key});  // their references may be large
  std::vector<std::string> owner{node.uid};
  for (const GraphNode& dependent : dependents) {
    SKIFF_CO_TRY(const AnyObject object,
                 co_await get_live(dependent.resource, dependent.key, dependent.uid));
    if (object) SKIFF_CO_CHECK(co_await drop_references(dependent.resource, object, owner));
  }
  co_return co_await remove_finalizer(std::move(node), kOrphan);
}

Task<Result<void>> GarbageCollector::remove_finalizer(GraphNode node, const char* finalizer) {
  SKIFF_CO_TRY(const AnyObject object, co_await get_live(node.resource, node.key, node.uid));
  if (!object) co_return Result<void>{};
  co_return ignore_error(Code::not_found,
                         co_await objects_of(node.resource).remove_finalizer(object, finalizer));
}

}  // namespace

std::unique_ptr<Controller> make_garbage_collector(Context context, const Options& options) {
  return std::make_unique<GarbageCollector>(context, options.read_api);
}

}  // namespace skiff::controllers
