// The EndpointSlice controller for Services with a selector, and EndpointSlice mirroring for custom
// Endpoints.
#include "network/endpoint_plan.hpp"

#include "network/service_pods.hpp"
#include "network/topology_hints.hpp"
#include "node/node_plan.hpp"
#include "skiff/api/helpers/conditions.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kSlicesOf = "service and manager";
constexpr const char* kSlicesByPod = "pod";
constexpr const char* kTopologyMode = "topology mode";  // an index of Services, and its only key
constexpr const char* kManager = "endpointslice-controller.k8s.io";
constexpr const char* kMirror = "endpointslicemirroring-controller.k8s.io";
constexpr const char* kSkipMirror = "endpointslice.kubernetes.io/skip-mirror";
constexpr const char* kTriggerTime = "endpoints.kubernetes.io/last-change-trigger-time";
constexpr const char* kLeader = "control-plane.alpha.kubernetes.io/leader";

std::string slices_key(const std::string& ns, const std::string& service,
                       const std::string& manager) {
  return ns + "/" + service + " " + manager;
}

std::vector<std::string> slices_keys(const api::Object& slice) {
  const Value& labels = slice.labels();
  const std::string& service = labels[kServiceName].as_string();
  if (service.empty()) return {};
  return {slices_key(slice.ns(), service, labels[kManagedBy].as_string())};
}

std::vector<std::string> pods_of_slice(const api::Object& slice) {
  std::vector<std::string> keys;
  for (const Value& endpoint : slice["endpoints"].items()) {
    keys.push_back(slice.ns() + "/" + endpoint["targetRef"]["name"].as_string());
  }
  return keys;
}

// Identifies a write of a slice, in its response and in its watch event.
std::string write_id(const api::Object& slice, bool deleted) {
  return slice.uid() + " " + (deleted ? "deleted" : slice.resource_version());
}

// A slice of `owner` without endpoints. Labels that slices use themselves are not taken over.
Value slice_frame(const api::Object& owner, const char* manager, bool is_headless) {
  Value labels = Value::object();
  for (const api::Member& m : owner.labels().members()) {
    if (m.name != kServiceName && m.name != kManagedBy && m.name != kHeadless &&
        m.name != "endpoints.kubernetes.io/managed-by") {
      labels.set(m.name, m.value);
    }
  }
  labels.set(kServiceName, owner.name());
  labels.set(kManagedBy, manager);
  if (is_headless) labels.set(kHeadless, "");
  Value meta = Value::object({{"generateName", owner.name() + "-"},
                              {"namespace", owner.ns()},
                              {"labels", std::move(labels)}});
  meta.member("ownerReferences").push_back(controller_reference(owner));
  return Value::object({{"apiVersion", "discovery.k8s.io/v1"},
                        {"kind", "EndpointSlice"},
                        {"metadata", std::move(meta)}});
}

// Service proxies measure the network programming latency from this annotation. A write that no pod
// or Service caused removes it.
void set_trigger_time(SliceChanges& changes, std::optional<WallTime> time) {
  for (std::vector<Value>* slices : {&changes.create, &changes.update}) {
    for (Value& slice : *slices) {
      Value& meta = slice.member("metadata");
      if (time) {
        meta.member("annotations").set(kTriggerTime, format_micro_time(*time));
      } else if (Value* annotations = meta.find("annotations")) {
        annotations->erase(kTriggerTime);
      }
    }
  }
}

// Applies a plan; shared by both EndpointSlice controllers.
class SliceWriter : public LoopController {
 public:
  SliceWriter(Context context, const char* name, const char* manager)
      : LoopController(context),
        name_(name),
        manager_(manager),
        slices_(informer(resources::kEndpointSlices)),
        pacer_(context.env, name) {
    slices_.add_index(kSlicesOf, slices_keys);
  }

  std::string_view name() const override { return name_; }

 protected:
  // Reports each write of a managed slice, so that those of other clients can be reverted.
  void watch_slices(std::function<void(const NamespacedName& service, std::string id)> written) {
    slices_.add_handler([this, written](const ObjectPtr& previous, const ObjectPtr& current) {
      for (const ObjectPtr& slice : {previous, current}) {
        if (!slice || slice->labels()[kManagedBy].as_string() != manager_) continue;
        written({slice->ns(), slice->labels()[kServiceName].as_string()},
                write_id(current ? *current : *previous, !current));
      }
    });
  }

  std::vector<ObjectPtr> existing(const NamespacedName& key) const {
    return slices_.by_index(kSlicesOf, slices_key(key.ns, key.name, manager_));
  }

  struct Applied {
    Outcome outcome;
    std::set<std::string> write_ids;
    bool complete = true;  // the slices are now as planned
  };

  Task<Applied> apply(NamespacedName key, SliceChanges changes) {
    std::vector<Write> writes;
    for (Value& slice : changes.create) {
      Write write;
      write.ref = resources::kEndpointSlices.in(key.ns);
      write.object = std::move(slice);
      writes.push_back(std::move(write));
    }
    for (Value& slice : changes.update) {
      Write write;
      write.type = Write::Type::update;
      write.ref = resources::kEndpointSlices.at(key.ns, slice["metadata"]["name"].as_string());
      write.object = std::move(slice);
      writes.push_back(std::move(write));
    }
    const std::size_t removals_from = writes.size();
    for (const ObjectPtr& slice : changes.remove) {
      Write write;
      write.type = Write::Type::remove;
      write.ref = resources::kEndpointSlices.at(slice->key());
      write.delete_options.uid = slice->uid();
      writes.push_back(std::move(write));
    }
    Applied applied;
    applied.complete = !changes.truncated;
    for (std::size_t i = 0; i < writes.size();) {
      std::vector<Write> batch = next_batch(writes, i);
      const auto results = co_await context_.client->batch(std::move(batch));
      for (const Result<ObjectPtr>& result : results) {
        record(result, i < removals_from ? nullptr : changes.remove[i - removals_from], applied);
        ++i;
      }
    }
    co_return applied;
  }

  const char* name_;
  const char* manager_;
  Informer& slices_;
  ScanPacer pacer_;

 private:
  // A batch occupies the event loop for its whole length.
  static std::vector<Write> next_batch(std::vector<Write>& writes, std::size_t first) {
    constexpr std::size_t kEndpointsPerBatch = 1000;
    std::vector<Write> batch;
    for (std::size_t i = first, size = 0; i < writes.size() && size < kEndpointsPerBatch; ++i) {
      size += 1 + writes[i].object["endpoints"].size();
      batch.push_back(std::move(writes[i]));
    }
    return batch;
  }

  void record(const Result<ObjectPtr>& result, const ObjectPtr& removed, Applied& applied) const {
    if (!result) {
      const Error& error = result.error();
      applied.complete = false;
      if (error.code != Code::not_found && !namespace_terminating(error)) {
        applied.outcome.retry = error;
      }
    } else if (removed) {
      applied.outcome.removed(slices_, *removed);
      applied.write_ids.insert(write_id(*removed, true));
    } else {
      applied.outcome.wrote(slices_, **result);
      applied.write_ids.insert(write_id(**result, false));
    }
  }
};

// After one complete plan for a Service, only the endpoints of changed pods are examined. Anything
// else that can affect its slices, including a failed write, leads to a complete plan again.
class EndpointSliceController final : public SliceWriter {
 public:
  explicit EndpointSliceController(Context context)
      : SliceWriter(context, "endpointslice", kManager),
        pods_(context),
        nodes_(informer(resources::kNodes)) {
    slices_.add_index(kSlicesByPod, pods_of_slice);
    pods_.informer().add_index(kPodsByNode, node_of_pod);
    pods_.services().add_index(kTopologyMode, [](const api::Object& service) {
      return std::vector<std::string>(uses_topology_mode(service) ? 1 : 0, kTopologyMode);
    });
  }

  void watch(WorkQueue& queue) override {
    pods_.watch(queue, [this](const NamespacedName& service, const api::Object* pod) {
      triggers_.try_emplace(service, context_.env.clock->wall());
      record_change(service, pod);
    });
    watch_slices([this](const NamespacedName& service, std::string id) {
      const auto known = pending_.find(service);
      if (known != pending_.end()) known->second.seen_writes.insert(std::move(id));
      pods_.enqueue(service);
    });
    nodes_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      node_changed(previous, current, queue);
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    std::optional<WallTime> trigger;
    if (const auto entry = triggers_.extract(key)) trigger = entry.mapped();
    auto before = pending_.extract(key);
    const ObjectPtr service = pods_.services().get(key);
    // The slices of a deleted service are the garbage collector's business.
    if (!service || service->deleting()) co_return Outcome{};
    const Value& spec = (*service)["spec"];
    if (spec["selector"].empty() || spec["type"].as_string() == "ExternalName") {
      co_return Outcome{};
    }
    // Everything is read before the first suspension, and later changes go into a new entry.
    pending_.try_emplace(key);
    SliceInput input;
    input.existing = existing(key);
    input.frame = slice_frame(*service, kManager, headless(service->root()));
    for (const Value& f : spec["ipFamilies"].items()) input.placeholders.push_back(f.as_string());
    std::vector<ObjectPtr> pods;
    // Zone hints depend on all endpoints.
    if (incremental_ && before && before.mapped().only_pods_changed() &&
        !uses_topology_mode(*service)) {
      input.changed = changed_pods(key.ns, std::move(before.mapped().pods), pods);
    } else {
      pods = pods_.candidates(key);
    }
    ZoneOf zone_of = [this](const std::string& node) { return zone_in(nodes_.get("", node)); };
    input.desired = co_await service_groups(service, std::move(pods), std::move(zone_of), &pacer_);
    if (uses_topology_mode(*service)) add_zone_hints(*service, input.desired);
    SliceChanges changes = co_await plan_slices(std::move(input), &pacer_);
    set_trigger_time(changes, trigger);
    Applied applied = co_await apply(key, std::move(changes));
    if (trigger && applied.outcome.retry) triggers_[key] = *trigger;
    if (const auto next = pending_.find(key); next != pending_.end()) {
      next->second.plan_applied = applied.complete;
      next->second.own_writes = std::move(applied.write_ids);
    }
    co_return std::move(applied.outcome);
  }

 private:
  // What has happened since a Service's last plan began. A change of the Service removes it.
  struct Pending {
    // False also if the cache does not show all of the last writes yet.
    bool only_pods_changed() const { return plan_applied && seen_writes == own_writes; }

    bool plan_applied = false;
    std::set<std::string> pods;
    std::set<std::string> own_writes;
    std::set<std::string> seen_writes;
  };

  static std::string zone_in(const ObjectPtr& node) {
    return node ? node->labels()[kZone].as_string() : std::string();
  }

  void record_change(const NamespacedName& service, const api::Object* pod) {
    const auto known = pending_.find(service);
    if (known == pending_.end()) return;
    if (pod != nullptr) {
      known->second.pods.insert(pod->name());
    } else {
      pending_.erase(known);
    }
  }

  // Adds those of the pods that still exist to `pods`.
  ChangedPods changed_pods(const std::string& ns, std::set<std::string> names,
                           std::vector<ObjectPtr>& pods) const {
    ChangedPods changed{std::move(names), {}};
    for (const std::string& name : changed.names) {
      if (ObjectPtr pod = pods_.informer().get(ns, name)) pods.push_back(std::move(pod));
      for (const ObjectPtr& slice : slices_.by_index(kSlicesByPod, ns + "/" + name)) {
        changed.slices.insert(slice->name());
      }
    }
    return changed;
  }

  void node_changed(const ObjectPtr& previous, const ObjectPtr& current, WorkQueue& queue) {
    if (changes_capacity(previous, current)) {
      for (const ObjectPtr& service : pods_.services().by_index(kTopologyMode, kTopologyMode)) {
        queue.add_after(service->key(), batch_period(nodes_.all().size()));
      }
    }
    if (zone_in(previous) == zone_in(current)) return;
    const std::string& node = (current ? current : previous)->name();
    for (const ObjectPtr& pod : pods_.informer().by_index(kPodsByNode, node)) {
      for (const NamespacedName& service : pods_.services_of(*pod)) {
        record_change(service, pod.get());
        pods_.enqueue(service);
      }
    }
  }

  static bool changes_capacity(const ObjectPtr& previous, const ObjectPtr& current) {
    if (!previous || !current) return true;
    return api::is_ready(previous->root()) != api::is_ready(current->root()) ||
           previous->labels() != current->labels() ||
           (*previous)["status"]["allocatable"] != (*current)["status"]["allocatable"];
  }

  void add_zone_hints(const api::Object& service, std::vector<EndpointGroup>& groups) const {
    std::vector<ObjectPtr> nodes;
    for (const auto& [key, node] : nodes_.all()) nodes.push_back(node);
    const std::string reason = assign_zone_hints(groups, cpu_by_zone(nodes));
    if (!reason.empty()) event(service, "Warning", "TopologyAwareHintsDisabled", reason);
  }

  ServicePods pods_;
  Informer& nodes_;
  const bool incremental_ = sees_all_changes(context_.env);
  std::map<NamespacedName, WallTime> triggers_;  // each queued Service's oldest unwritten change
  std::map<NamespacedName, Pending> pending_;
};

class MirroringController final : public SliceWriter {
 public:
  explicit MirroringController(Context context)
      : SliceWriter(context, "endpointslicemirroring", kMirror),
        endpoints_(informer(resources::kEndpoints)),
        services_(informer(resources::kServices)) {}

  void watch(WorkQueue& queue) override {
    const auto enqueue = [&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      queue.add((current ? current : previous)->key());
    };
    endpoints_.add_handler(enqueue);
    services_.add_handler(enqueue);
    watch_slices([&queue](const NamespacedName& key, const std::string&) { queue.add(key); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    const ObjectPtr endpoints = endpoints_.get(key);
    SliceChanges changes;
    if (endpoints && wanted(*endpoints)) {
      SliceInput input;
      input.desired = mirrored_groups(endpoints->root());
      input.existing = existing(key);
      input.frame = slice_frame(*endpoints, kMirror, false);
      changes = co_await plan_slices(std::move(input), &pacer_);
    } else {
      for (ObjectPtr& slice : existing(key)) {
        if (!slice->deleting()) changes.remove.push_back(std::move(slice));
      }
    }
    Applied applied = co_await apply(key, std::move(changes));
    co_return std::move(applied.outcome);
  }

 private:
  bool wanted(const api::Object& endpoints) const {
    if (endpoints.deleting() || endpoints.labels()[kSkipMirror].as_string() == "true" ||
        endpoints.annotations().has(kLeader)) {
      return false;
    }
    const ObjectPtr service = services_.get(endpoints.key());
    return service && (*service)["spec"]["selector"].empty();
  }

  Informer& endpoints_;
  Informer& services_;
};

}  // namespace

std::unique_ptr<Controller> make_endpoint_slice(Context context, const Options&) {
  return std::make_unique<EndpointSliceController>(context);
}

std::unique_ptr<Controller> make_endpoint_slice_mirroring(Context context, const Options&) {
  return std::make_unique<MirroringController>(context);
}

}  // namespace skiff::controllers
