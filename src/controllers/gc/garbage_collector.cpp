// Garbage collector: deletes objects whose owners are gone, and carries out foreground and
// orphaning deletion. The rules are upstream's ("Garbage Collection" in the documentation; the
// finalizers foregroundDeletion and orphan are part of the API).
#include "controller.hpp"
#include "custom_resources.hpp"
#include "gc/owner_graph.hpp"
#include "objects.hpp"
#include "pod_tally.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/client/reflector.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kForeground = "foregroundDeletion";
constexpr const char* kOrphan = "orphan";
constexpr const char* kServer = "server";  // key namespace for APIService discovery
constexpr Duration kRecheckPeriod = 1min;  // aggregated discovery has no change events
constexpr Duration kTimeout = 30s;         // for the first list of another server's kind
constexpr std::size_t kWorkers = 16;

struct Resource {
  Ref ref;
  std::string kind;
  bool namespaced;
};

// Every kind whose objects can own or be owned. Events are left out: they are many, short-lived and
// never either.
std::vector<Resource> collectable() {
  std::vector<Resource> out;
  constexpr std::uint16_t kNeeded = api::kList | api::kWatch | api::kDelete;
  for (const api::Resource& r : api::resources()) {
    const bool stored_here = (r.storage_group.empty() || r.storage_group == r.group) &&
                             (r.storage_version.empty() || r.storage_version == r.version);
    if ((r.verbs & kNeeded) != kNeeded || !stored_here || r.kind == "Event") continue;
    Ref ref{std::string(r.group), std::string(r.version), std::string(r.plural), "", "", ""};
    out.push_back({std::move(ref), std::string(r.kind), r.namespaced});
  }
  return out;
}

// Returns the resources in an APIResourceList that can be owners or dependents.
std::vector<CustomResource> collectable_of(const std::string& group, const std::string& version,
                                           const Value& list) {
  std::vector<CustomResource> out;
  for (const Value& r : list["resources"].items()) {
    const auto allows = [&r](std::string_view verb) {
      return std::ranges::any_of(r["verbs"].items(),
                                 [verb](const Value& v) { return v.as_string() == verb; });
    };
    const std::string& plural = r["name"].as_string();
    const bool whole = plural.find('/') == std::string::npos;
    if (!whole || !allows("list") || !allows("watch") || !allows("delete")) continue;
    Ref ref{group, version, plural, "", "", ""};
    out.push_back({std::move(ref), r["kind"].as_string(), r["namespaced"].as_bool()});
  }
  return out;
}

// An object's owners, classified by how their references are handled.
struct Owners {
  std::vector<std::string> solid;
  std::vector<std::string> dangling;  // the owner is gone
  std::vector<std::string> waiting;   // the owner waits for its dependents to be deleted
};

class GarbageCollector final : public LoopController {
 public:
  GarbageCollector(Context context, ReadApi read_api)
      : LoopController(context),
        definitions_(informer(resources::kCustomResourceDefinitions)),
        services_(informer(kApiServices)),
        read_api_(std::move(read_api)),
        resources_(collectable()),
        synced_(context.env.executor),
        pacer_(context.env, "garbagecollector") {
    for (std::size_t i = 0; i < resources_.size(); ++i) {
      sinks_.push_back(std::make_unique<Sink>(this, static_cast<std::uint16_t>(i)));
    }
  }

  std::string_view name() const override { return "garbagecollector"; }
  void watch(WorkQueue& queue) override {
    queue_ = &queue;
    definitions_.add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
      const auto custom = custom_resource((current ? current : previous)->root());
      if (custom) follow(*custom, current != nullptr);
    });
    services_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const api::Object& service = current ? *current : *previous;
      const bool elsewhere = service["spec"]["service"].is_object();
      if (elsewhere && read_api_) queue.add({kServer, service.name()});
    });
  }

  void start(TaskGroup& group) override {
    group_ = &group;
    client::LoopOptions options;
    options.workers = kWorkers;
    // If the CRDs are cached already, this adds their sinks, which follow() starts.
    const std::size_t built_in = sinks_.size();
    client::run_reconciler(context_.env, group, *this, *context_.informers, options);
    for (std::size_t i = 0; i < built_in; ++i) {
      const Ref& ref = resources_[i].ref;
      group.spawn("garbage collector " + ref.resource,
                  client::reflect(context_.env, context_.client, ref, {}, sinks_[i].get()));
    }
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  // Feeds one resource into the graph.
  struct Sink final : client::WatchSink {
    Sink(GarbageCollector* o, std::uint16_t r) : owner(o), resource(r) {}
    void list_begin() override { present.clear(); }
    void list_page(std::vector<ObjectPtr> objects) override;
    void list_end(std::int64_t) override;
    void changes(std::span<const client::WatchEvent> events) override;
    void reached(std::int64_t) override {}

    GarbageCollector* owner;
    std::uint16_t resource;
    bool synced = false;
    bool remote = false;            // another API server's
    bool overdue = false;           // and it must not hold up everything
    bool gone = false;              // its CRD was deleted
    unsigned departures = 0;        // how often it was
    std::set<std::string> present;  // UIDs of a list that is not the first
  };

  void enqueue(const GcCandidates& suspects) {
    for (const GcCandidate& s : suspects) {
      // An owner that waits for its dependents visits all of them.
      const GraphNode* node = graph_.find(s.uid);
      const std::size_t visits = node && node->foreground ? graph_.count_dependents(s.uid) : 0;
      queue_->add_after({s.orphan ? kOrphan : "", s.uid}, batch_period(visits));
    }
  }
  std::optional<std::uint16_t> resource_of(const Value& reference) const;
  // Handles a custom resource being added or removed.
  void follow(const CustomResource& custom, bool served, bool remote = false);
  // Those of other API servers too.
  Task<Result<Outcome>> inspect_server(std::string service);
  Task<void> enforce_timeout(Sink* sink);
  Task<void> reflect_while_served(Sink* sink);
  Ref at(const GraphNode& node) const { return resources_[node.resource].ref.at(node.key); }

  Task<Result<void>> attempt_to_delete(GraphNode node);
  Task<Result<Owners>> classify(ObjectPtr object, bool namespaced);
  Task<Result<void>> wait_for_dependents(GraphNode node);
  Task<Result<void>> delete_object(Ref ref, ObjectPtr object, std::string policy);
  Task<Result<void>> drop_references(Ref ref, ObjectPtr object, std::vector<std::string> owners);
  Task<Result<void>> unblock(Ref ref, ObjectPtr object);
  Task<Result<void>> orphan_dependents(GraphNode node);
  Task<Result<void>> remove_finalizer(Ref ref, std::string uid, const char* finalizer);

  Informer& definitions_;
  Informer& services_;
  ReadApi read_api_;
  std::map<std::string, std::vector<CustomResource>> elsewhere_;  // resources by APIService
  TaskGroup* group_ = nullptr;
  std::vector<Resource> resources_;
  std::vector<std::unique_ptr<Sink>> sinks_;
  Signal synced_;
  ScanPacer pacer_;
  OwnerGraph graph_;
  WorkQueue* queue_ = nullptr;
};

// A fast check on the raw JSON, so that objects without owners are never parsed. Inside string
// values the quotes are escaped, so they do not match.
bool needs_processing(const api::Object& object) {
  const std::string_view json = object.json();
  return json.find("\"ownerReferences\"") != std::string_view::npos ||
         json.find("\"deletionTimestamp\"") != std::string_view::npos;
}

void GarbageCollector::Sink::list_page(std::vector<ObjectPtr> objects) {
  for (const ObjectPtr& object : objects) {
    if (synced) present.insert(object->uid());
    if (!needs_processing(*object)) continue;
    owner->enqueue(owner->graph_.put(GraphNode::from(resource, *object)));
  }
}

void GarbageCollector::Sink::list_end(std::int64_t) {
  if (synced) {
    owner->enqueue(owner->graph_.replace(resource, present));
    present.clear();
    return;
  }
  synced = true;
  owner->synced_.notify_all();
}

void GarbageCollector::Sink::changes(std::span<const client::WatchEvent> events) {
  for (const client::WatchEvent& event : events) {
    const api::Object& object = *event.object;
    if (event.type == client::WatchEvent::Type::deleted) {
      owner->enqueue(owner->graph_.erase(object.uid()));
    } else if (needs_processing(object) || owner->graph_.has_any(resource)) {
      owner->enqueue(owner->graph_.put(GraphNode::from(resource, object)));
    }
  }
}

void GarbageCollector::follow(const CustomResource& custom, bool served, bool remote) {
  const auto known = std::find_if(resources_.begin(), resources_.end(), [&](const Resource& r) {
    return r.ref.group == custom.ref.group && r.ref.resource == custom.ref.resource;
  });
  const auto index = static_cast<std::size_t>(known - resources_.begin());
  if (!served) {
    if (known == resources_.end()) return;
    sinks_[index]->gone = true;
    ++sinks_[index]->departures;
    enqueue(graph_.replace(static_cast<std::uint16_t>(index), {}));
    return synced_.notify_all();
  }
  if (known == resources_.end()) {
    if (resources_.size() > UINT16_MAX) return;  // more kinds than the graph can number
    resources_.push_back({custom.ref, custom.kind, custom.namespaced});
    sinks_.push_back(std::make_unique<Sink>(this, static_cast<std::uint16_t>(index)));
  } else if (!sinks_[index]->gone) {
    return;
  }
  Sink* sink = sinks_[index].get();
  resources_[index] = {custom.ref, custom.kind, custom.namespaced};
  sink->gone = sink->synced = sink->overdue = false;
  sink->remote = remote;
  if (remote) group_->spawn("sync timeout of " + custom.ref.resource, enforce_timeout(sink));
  group_->spawn("garbage collector " + custom.ref.resource, reflect_while_served(sink));
}

Task<void> GarbageCollector::reflect_while_served(Sink* sink) {
  const auto until_gone = [](GarbageCollector* self, Sink* s) -> Task<void> {
    const unsigned before = s->departures;
    while (s->departures == before) co_await self->synced_.wait();
  };
  Ref ref = resources_[sink->resource].ref;
  client::ListOptions everything;
  Task<void> following =
      client::reflect(context_.env, context_.client, std::move(ref), std::move(everything), sink);
  co_await race(std::move(following), until_gone(this, sink));
}

Task<void> GarbageCollector::enforce_timeout(Sink* sink) {
  co_await context_.env.clock->sleep_for(kTimeout);
  sink->overdue = true;
  synced_.notify_all();
}

// An unavailable server keeps its known resources, because its objects may own local ones.
Task<Result<Outcome>> GarbageCollector::inspect_server(std::string name) {
  Outcome outcome;
  const ObjectPtr service = services_.get("", name);
  std::vector<CustomResource> now;
  if (service && (*service)["spec"]["service"].is_object()) {
    const Value& available = api::find_condition((*service)["status"], "Available");
    if (available["status"].as_string() != "True") co_return outcome;
    const std::string group = (*service)["spec"]["group"].as_string();
    const std::string version = (*service)["spec"]["version"].as_string();
    SKIFF_CO_TRY(const Value list,
                 co_await read_api_("/apis/" + group + "/" + version, ApiQuery()));
    now = collectable_of(group, version, list);
    outcome.requeue_after = kRecheckPeriod;
  }
  std::vector<CustomResource>& before = elsewhere_[name];
  for (const CustomResource& had : before) {
    const bool has = std::ranges::any_of(
        now, [&](const CustomResource& r) { return r.ref.resource == had.ref.resource; });
    if (!has) follow(had, false, true);
  }
  for (const CustomResource& has : now) follow(has, true, true);
  before = std::move(now);
  co_return outcome;
}

Task<Result<Outcome>> GarbageCollector::reconcile(NamespacedName key) {
  if (key.ns == kServer) co_return co_await inspect_server(std::move(key.name));
  // A graph with gaps would take owners for absent.
  const auto known = [](const auto& s) { return s->synced || s->gone || s->overdue; };
  while (!std::ranges::all_of(sinks_, known)) co_await synced_.wait();
  const GraphNode* node = graph_.find(key.name);
  if (node == nullptr) co_return Outcome{};
  GraphNode copy = *node;
  if (key.ns == kOrphan) {
    SKIFF_CO_CHECK(co_await orphan_dependents(std::move(copy)));
  } else {
    SKIFF_CO_CHECK(co_await attempt_to_delete(std::move(copy)));
  }
  co_return Outcome{};
}

Task<Result<void>> GarbageCollector::attempt_to_delete(GraphNode node) {
  if (node.deleting && !node.foreground) co_return Result<void>{};
  const Ref ref = at(node);
  const auto live = co_await context_.client->get(ref);
  const bool absent = live ? (*live)->uid() != node.uid : live.error().code == Code::not_found;
  if (absent) {
    enqueue(graph_.erase(node.uid));
    co_return Result<void>{};
  }
  if (!live) co_return live.error();
  const ObjectPtr& object = *live;
  if (node.foreground) co_return co_await wait_for_dependents(std::move(node));
  SKIFF_CO_TRY(Owners owners, co_await classify(object, resources_[node.resource].namespaced));
  if (!owners.solid.empty()) {
    std::vector<std::string> drop = std::move(owners.dangling);
    drop.insert(drop.end(), owners.waiting.begin(), owners.waiting.end());
    if (drop.empty()) co_return Result<void>{};
    co_return co_await drop_references(ref, object, std::move(drop));
  }
  if (owners.dangling.empty() && owners.waiting.empty()) co_return Result<void>{};
  const std::vector<const GraphNode*> dependents = graph_.dependents(node.uid);
  if (!owners.waiting.empty() && !dependents.empty()) {
    // A circle of owners that all wait for each other is broken here.
    const bool circle =
        std::ranges::any_of(dependents, [](const GraphNode* d) { return d->foreground; });
    if (circle) co_return co_await unblock(ref, object);
    co_return co_await delete_object(ref, object, "Foreground");
  }
  std::string policy = "Background";
  for (const Value& finalizer : object->metadata()["finalizers"].items()) {
    if (finalizer.as_string() == kOrphan) policy = "Orphan";
    if (finalizer.as_string() == kForeground) policy = "Foreground";
  }
  co_return co_await delete_object(ref, object, std::move(policy));
}

// The resource an owner reference names. Owners may be named in any version of their group.
std::optional<std::uint16_t> GarbageCollector::resource_of(const Value& reference) const {
  const auto version = api::GroupVersion::parse(reference["apiVersion"].as_string());
  if (!version) return std::nullopt;
  for (std::size_t i = 0; i < resources_.size(); ++i) {
    // Such an owner may still exist, but can no longer be looked up.
    if (sinks_[i]->remote && sinks_[i]->gone) continue;
    if (resources_[i].kind == reference["kind"].as_string() &&
        resources_[i].ref.group == version->group) {
      return static_cast<std::uint16_t>(i);
    }
  }
  return std::nullopt;
}

Task<Result<Owners>> GarbageCollector::classify(ObjectPtr object, bool namespaced) {
  Owners owners;
  for (const Value& reference : object->metadata()["ownerReferences"].items()) {
    const std::string uid = reference["uid"].as_string();
    const std::optional<std::uint16_t> resource = resource_of(reference);
    // Keep the object if the owner's kind is unknown, or if a cluster-scoped object has a
    // namespaced owner.
    if (!resource || (resources_[*resource].namespaced && !namespaced)) {
      owners.solid.push_back(uid);
      continue;
    }
    const std::string ns = resources_[*resource].namespaced ? object->ns() : "";
    Ref owner_at = resources_[*resource].ref.at(ns, reference["name"].as_string());
    const auto owner = co_await context_.client->get(std::move(owner_at));
    if (!owner && owner.error().code != Code::not_found) co_return owner.error();
    if (!owner || (*owner)->uid() != uid) {
      // A slow earlier lookup may have verified the owner after its deletion was seen.
      graph_.unverify(uid);
      owners.dangling.push_back(uid);
      continue;
    }
    graph_.verified(uid, *resource);
    if (GraphNode::from(*resource, **owner).foreground) {
      owners.waiting.push_back(uid);
    } else {
      owners.solid.push_back(uid);
    }
  }
  co_return owners;
}

// Foreground deletion: the owner is deleted once it has no blocking dependents.
Task<Result<void>> GarbageCollector::wait_for_dependents(GraphNode node) {
  const std::vector<const GraphNode*> blocking = graph_.blocking(node.uid);
  pacer_.examine(blocking.size());
  if (blocking.empty()) {
    co_return co_await remove_finalizer(at(node), node.uid, kForeground);
  }
  for (const GraphNode* dependent : blocking) {
    if (!dependent->foreground && !dependent->deleting) queue_->add({"", dependent->uid});
  }
  co_return Result<void>{};
}

Task<Result<void>> GarbageCollector::delete_object(Ref ref, ObjectPtr object, std::string policy) {
  client::DeleteOptions options;
  options.propagation_policy = std::move(policy);
  options.uid = object->uid();
  // Should its owners have changed since they were judged, they must be judged again.
  options.resource_version = object->resource_version();
  const auto removed = co_await context_.client->remove(std::move(ref), std::move(options));
  if (!removed && removed.error().code != Code::not_found) co_return removed.error();
  co_return Result<void>{};
}

Task<Result<void>> GarbageCollector::drop_references(Ref ref, ObjectPtr object,
                                                     std::vector<std::string> owners) {
  Value next = object->root();
  Value& meta = next.member("metadata");
  auto& references = meta.member("ownerReferences").mutable_items();
  std::ranges::sort(owners);
  std::erase_if(references, [&](const Value& r) {
    return std::ranges::binary_search(owners, r["uid"].as_string());
  });
  if (references.empty()) meta.erase("ownerReferences");
  const auto written = co_await update(std::move(ref), std::move(next));
  if (!written && written.error().code != Code::not_found) co_return written.error();
  co_return Result<void>{};
}

Task<Result<void>> GarbageCollector::unblock(Ref ref, ObjectPtr object) {
  Value next = object->root();
  for (Value& r : next.member("metadata").member("ownerReferences").mutable_items()) {
    if (r["blockOwnerDeletion"].as_bool()) r.set("blockOwnerDeletion", false);
  }
  SKIFF_CO_CHECK(co_await update(ref, std::move(next)));
  SKIFF_CO_TRY(const ObjectPtr fresh, co_await context_.client->get(ref));
  co_return co_await delete_object(ref, fresh, "Foreground");
}

Task<Result<void>> GarbageCollector::orphan_dependents(GraphNode node) {
  std::vector<GraphNode> dependents;
  for (const GraphNode* d : graph_.dependents(node.uid)) dependents.push_back(*d);
  std::vector<std::string> owner{node.uid};
  for (const GraphNode& dependent : dependents) {
    Ref ref = at(dependent);
    const auto live = co_await context_.client->get(ref);
    if (!live && live.error().code == Code::not_found) continue;
    if (!live) co_return live.error();
    if ((*live)->uid() != dependent.uid) continue;
    SKIFF_CO_CHECK(co_await drop_references(ref, *live, owner));
  }
  co_return co_await remove_finalizer(at(node), node.uid, kOrphan);
}

Task<Result<void>> GarbageCollector::remove_finalizer(Ref ref, std::string uid,
                                                      const char* finalizer) {
  const auto live = co_await context_.client->get(ref);
  if (!live && live.error().code == Code::not_found) co_return Result<void>{};
  if (!live) co_return live.error();
  if ((*live)->uid() != uid) co_return Result<void>{};
  Value next = (*live)->root();
  Value& meta = next.member("metadata");
  auto& finalizers = meta.member("finalizers").mutable_items();
  const std::size_t erased =
      std::erase_if(finalizers, [&](const Value& f) { return f.as_string() == finalizer; });
  if (finalizers.empty()) meta.erase("finalizers");
  if (erased == 0) co_return Result<void>{};
  const auto written = co_await update(std::move(ref), std::move(next));
  if (!written && written.error().code != Code::not_found) co_return written.error();
  co_return Result<void>{};
}

}  // namespace

std::unique_ptr<Controller> make_garbage_collector(Context context, const Options& options) {
  return std::make_unique<GarbageCollector>(context, options.read_api);
}

}  // namespace skiff::controllers
