// The EndpointSlice controller for Services with a selector, and EndpointSlice mirroring for custom
// Endpoints.
#include "network/endpoint_plan.hpp"

#include "lost_dependency.hpp"
#include "network/service_pods.hpp"
#include "network/topology_hints.hpp"
#include "pod_index.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kSlicesByServiceAndManager = "service and manager";
constexpr const char* kSlicesByPod = "pod";
constexpr const char* kTopologyMode = "topology mode";  // an index of Services, and its only key
constexpr const char* kManager = "endpointslice-controller.k8s.io";
constexpr const char* kMirroringManager = "endpointslicemirroring-controller.k8s.io";
constexpr const char* kTriggerTime = "endpoints.kubernetes.io/last-change-trigger-time";
constexpr const char* kLeaderAnnotation = "control-plane.alpha.kubernetes.io/leader";

std::string slices_key(const std::string& ns, const std::string& service,
                       const std::string& manager) {
  return ns + "/" + service + " " + manager;
}

std::vector<std::string> slices_keys(EndpointSlice slice) {
  const auto& service = slice.labels()[kServiceName];
  if (service.empty()) return {};
  return {slices_key(slice.ns(), service, slice.labels()[kManagedBy])};
}

std::vector<std::string> pods_of_slice(EndpointSlice slice) {
  std::vector<std::string> keys;
  for (const discoveryv1::Endpoint endpoint : slice.endpoints()) {
    keys.push_back(slice.ns() + "/" + endpoint.target_ref().name());
  }
  return keys;
}

// Identifies a write of a slice, in its response and in its watch event.
std::string write_id(EndpointSlice slice, bool deleted) {
  return slice.uid() + " " + (deleted ? "deleted" : slice.resource_version());
}

// A slice of `owner` without endpoints, with the owner's labels.
Document<EndpointSlice> slice_prototype(api::ObjectView owner, const char* manager) {
  Document<EndpointSlice> slice;
  const auto metadata = slice.edit().metadata();
  metadata.set_generate_name(owner.name() + "-").set_namespace(owner.ns());
  metadata.owner_references().add(controller_reference(owner));
  const auto labels = metadata.set_labels(if_set(owner.labels())).labels();
  labels.set(kServiceName, owner.name());
  labels.set(kManagedBy, manager);
  return slice;
}

// Service proxies measure the network programming latency from this annotation. A write that no pod
// or Service caused removes it.
void set_trigger_time(SliceChanges& changes, std::optional<WallTime> time) {
  for (auto* slices : {&changes.create, &changes.update}) {
    for (Document<EndpointSlice>& slice : *slices) {
      const auto annotations = slice.edit().metadata().annotations();
      if (time) {
        annotations.set(kTriggerTime, format_micro_time(*time));
      } else {
        annotations.erase(kTriggerTime);
      }
    }
  }
}

// Applies a plan; shared by both EndpointSlice controllers.
class SliceWriter : public LoopController {
 public:
  SliceWriter(Context context, const char* name, const char* manager)
      : LoopController(context, name),
        manager_(manager),
        examined_(examined_objects(context.env, name)) {
    slices_.add_index(kSlicesByServiceAndManager, slices_keys);
  }

 protected:
  // The Service of a slice that this controller manages; else no key.
  NamespacedName managed_service(EndpointSlice slice) const {
    return slice.labels()[kManagedBy] == manager_ ? service_key(slice) : NamespacedName();
  }

  std::vector<Ptr<EndpointSlice>> existing(const NamespacedName& key) const {
    return slices_.by_index(kSlicesByServiceAndManager, slices_key(key.ns, key.name, manager_));
  }

  SliceInput input_for(api::ObjectView owner) const {
    SliceInput input;
    input.existing = existing(owner.key());
    // Slices that the deletion has orphaned are not adopted again.
    if (owner.deleting())
      std::erase_if(input.existing, [&](const auto& s) { return !controlled_by(*s, owner.uid()); });
    input.prototype = slice_prototype(owner, manager_);
    return input;
  }

  struct Applied {
    Outcome outcome;
    std::set<std::string> write_ids;
    bool complete = true;  // the slices are now as planned
  };

  Task<Applied> apply(api::ObjectView owner, SliceChanges changes) {
    // A foreground deletion would never end if its slices were replaced.
    if (owner.deleting()) changes.create.clear();
    std::vector<Write> writes;
    for (Document<EndpointSlice>& slice : changes.create) {
      writes.push_back(create_write(slices_.ref(), std::move(slice)));
    }
    for (Document<EndpointSlice>& slice : changes.update) {
      writes.push_back(update_write(slices_.ref(), std::move(slice)));
    }
    const std::size_t removals_from = writes.size();
    for (const auto& slice : changes.remove) {
      writes.push_back(delete_write(slices_.ref(), *slice));
    }
    Applied applied;
    applied.complete = !changes.truncated && !owner.deleting();
    const auto results = co_await write_in_batches(context_.client, std::move(writes));
    for (std::size_t i = 0; i < results.size(); ++i) {
      record(results[i], i < removals_from ? nullptr : changes.remove[i - removals_from], applied);
    }
    co_return applied;
  }

  const char* manager_;
  CachedResource<EndpointSlice> slices_ = resource<EndpointSlice>();
  metrics::Counter& examined_;

 private:
  void record(const Result<ObjectPtr>& result, const Ptr<EndpointSlice>& removed,
              Applied& applied) const {
    if (!result) {
      const Error& error = result.error();
      applied.complete = false;
      if (error.code != Code::not_found && !namespace_terminating(error)) {
        applied.outcome.retry = error;
      }
    } else if (removed) {
      applied.outcome.removed(slices_.untyped(), *removed.object());
      applied.write_ids.insert(write_id(*removed, true));
    } else {
      applied.outcome.wrote(slices_.untyped(), **result);
      applied.write_ids.insert(write_id(EndpointSlice((*result)->root()), false));
    }
  }
};

// After one complete plan for a Service, only the endpoints of changed pods are examined. Anything
// else that can affect its slices, including a failed write, leads to a complete plan again.
class EndpointSliceController final : public SliceWriter {
 public:
  explicit EndpointSliceController(Context context)
      : SliceWriter(context, "endpointslice", kManager) {
    slices_.add_index(kSlicesByPod, pods_of_slice);
    index_by_node(service_pods_.pods());
    service_pods_.services().add_index(kTopologyMode, [](corev1::Service service) {
      return std::vector<std::string>(uses_topology_mode(service) ? 1 : 0, kTopologyMode);
    });
    on_change(slices_, std::bind_front(&EndpointSliceController::slice_changed, this));
    on_change(nodes_, std::bind_front(&EndpointSliceController::node_changed, this));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    std::optional<WallTime> trigger;
    if (const auto entry = trigger_times_.extract(key)) trigger = entry.mapped();
    auto before = pending_.extract(key);
    const auto service = service_pods_.services().get(key);
    if (!service) hinted_.erase(key);
    // The garbage collector deletes the slices of a deleted Service.
    if (!has_managed_endpoints(*service)) co_return Outcome{};
    // Everything is read before the first suspension, and later changes go into a new entry.
    pending_.try_emplace(key);
    SliceInput input = input_for(*service);
    input.prototype.edit().metadata().labels().erase(kHeadless);
    if (is_headless(*service)) input.prototype.edit().metadata().labels().set(kHeadless, "");
    input.placeholders = api::to_vector(service->spec().ip_families());
    std::vector<Ptr<corev1::Pod>> pods;
    // Zone hints depend on all endpoints.
    if (incremental_ && before && before.mapped().only_pods_changed() &&
        !uses_topology_mode(*service)) {
      input.changed = changed_pods(key.ns, std::move(before.mapped().pods), pods);
    } else {
      pods = service_pods_.candidates(key);
    }
    std::string failure;
    ZoneOf zone_of = [&](corev1::Pod pod) -> std::optional<std::string> {
      const auto node = nodes_.get("", pod.spec().node_name());
      if (node || service->spec().publish_not_ready_addresses()) return zone_in(node);
      failure = fmt::format("the node of pod {} does not exist", pod.name());
      return std::nullopt;
    };
    input.desired = endpoint_groups_of(service, std::move(pods), std::move(zone_of), examined_);
    add_zone_hints(*service, input.desired);
    SliceChanges changes = plan_slices(std::move(input), examined_);
    set_trigger_time(changes, trigger);
    Applied applied = co_await apply(*service, std::move(changes));
    if (applied.outcome.retry) failure = applied.outcome.retry->message;
    if (!failure.empty()) event(*service, "Warning", "FailedToUpdateEndpointSlices", failure);
    if (trigger && applied.outcome.retry) trigger_times_[key] = *trigger;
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

  // Records each write of a managed slice, so that those of other clients can be reverted.
  void slice_changed(const Ptr<EndpointSlice>& previous, const Ptr<EndpointSlice>& current) {
    for (const auto& slice : {previous, current}) {
      const NamespacedName service = managed_service(*slice);
      if (const auto known = pending_.find(service); known != pending_.end())
        known->second.seen_writes.insert(write_id(current ? *current : *previous, !current));
      service_pods_.enqueue(service);
    }
  }

  static std::string zone_in(const Ptr<corev1::Node>& node) { return node->labels()[kZone]; }

  void record_change(const NamespacedName& service, corev1::Pod pod) {
    const auto known = pending_.find(service);
    if (known == pending_.end()) return;
    if (pod.is_set()) {
      known->second.pods.insert(pod.name());
    } else {
      pending_.erase(known);
    }
  }

  // Adds those of the pods that still exist to `pods`.
  ChangedPods changed_pods(const std::string& ns, std::set<std::string> names,
                           std::vector<Ptr<corev1::Pod>>& pods) const {
    ChangedPods changed{std::move(names), {}};
    for (const std::string& name : changed.names) {
      if (auto pod = service_pods_.pods().get(ns, name)) pods.push_back(std::move(pod));
      for (const auto& slice : slices_.by_index(kSlicesByPod, ns + "/" + name)) {
        changed.slices.insert(slice->name());
      }
    }
    return changed;
  }

  void node_changed(const Ptr<corev1::Node>& previous, const Ptr<corev1::Node>& current) {
    if (changes_capacity(*previous, *current)) {
      enqueue(service_pods_.services().by_index(kTopologyMode, kTopologyMode),
              batch_period(nodes_.size()));
    }
    if (previous && current && zone_in(previous) == zone_in(current)) return;
    const auto& node = (current ? current : previous)->name();
    for (const auto& pod : service_pods_.pods().by_index(kPodsByNode, node)) {
      for (const NamespacedName& service : service_pods_.services_of(*pod)) {
        record_change(service, *pod);
        service_pods_.enqueue(service);
      }
    }
  }

  static bool changes_capacity(corev1::Node previous, corev1::Node current) {
    if (!previous.is_set() || !current.is_set()) return true;
    return api::is_ready(previous) != api::is_ready(current) ||
           previous.labels() != current.labels() ||
           previous.status().allocatable() != current.status().allocatable();
  }

  void add_zone_hints(corev1::Service service, std::vector<EndpointGroup>& groups) {
    const bool had_hints = hinted_.contains(service.key());
    if (!had_hints && !uses_topology_mode(service)) return;
    const std::string reason = uses_topology_mode(service)
                                   ? assign_zone_hints(groups, cpu_by_zone(nodes_.list()))
                                   : "the topology mode is no longer Auto";
    set_member(hinted_, service.key(), reason.empty());
    if (!reason.empty()) {
      event(service, "Warning", "TopologyAwareHintsDisabled", reason);
    } else if (!had_hints) {
      event(service, "Normal", "TopologyAwareHintsEnabled", "the endpoints are assigned to zones");
    }
  }

  static constexpr int kSpacing = 5;
  ServicePods service_pods_{*this, kSpacing,
                            [this](const NamespacedName& service, corev1::Pod pod) {
                              trigger_times_.try_emplace(service, now());
                              record_change(service, pod);
                            }};
  CachedResource<corev1::Node> nodes_ = resource<corev1::Node>();
  const bool incremental_ = sees_all_changes(context_.env);
  std::map<NamespacedName, WallTime>
      trigger_times_;  // each queued Service's oldest unwritten change
  std::map<NamespacedName, Pending> pending_;
  std::set<NamespacedName> hinted_;  // Services whose topology mode is in effect
};

class MirroringController final : public SliceWriter {
 public:
  explicit MirroringController(Context context)
      : SliceWriter(context, "endpointslicemirroring", kMirroringManager) {
    watches<EndpointSlice>([this](auto slice) { return managed_service(slice); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    const auto endpoints = endpoints_.get(key);
    SliceChanges changes;
    if (endpoints && should_mirror(*endpoints)) {
      SliceInput input = input_for(*endpoints);
      input.desired = mirrored_groups(*endpoints);
      input.mirrors = true;
      const auto metadata = input.prototype.edit().metadata();
      if (!endpoints->annotations().empty()) metadata.set_annotations(endpoints->annotations());
      metadata.annotations().erase(kTriggerTime);
      metadata.annotations().erase("kubectl.kubernetes.io/last-applied-configuration");
      changes = plan_slices(std::move(input), examined_);
    } else {
      for (auto& slice : existing(key)) {
        if (has_lost<corev1::Endpoints>(*slice, key.name) ||
            has_lost<corev1::Service>(*slice, key.name))
          continue;
        if (!slice->deleting()) changes.remove.push_back(std::move(slice));
      }
    }
    Applied applied = co_await apply(*endpoints, std::move(changes));
    co_return std::move(applied.outcome);
  }

 private:
  bool should_mirror(corev1::Endpoints endpoints) const {
    if (endpoints.labels()[kSkipMirror] == "true" ||
        endpoints.annotations().contains(kLeaderAnnotation)) {
      return false;
    }
    const auto service = services_.get(endpoints.key());
    return service && service->spec().selector().empty();
  }

  CachedResource<corev1::Endpoints> endpoints_ = reconciles<corev1::Endpoints>();
  CachedResource<corev1::Service> services_ = reconciles<corev1::Service>();
};

}  // namespace

std::unique_ptr<Controller> make_endpoint_slice(Context context, const Options&) {
  return std::make_unique<EndpointSliceController>(context);
}

std::unique_ptr<Controller> make_endpoint_slice_mirroring(Context context, const Options&) {
  return std::make_unique<MirroringController>(context);
}

}  // namespace skiff::controllers
