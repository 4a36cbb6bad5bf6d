// The node lifecycle controller: marks nodes without heartbeats as Unknown, maps conditions to
// taints, and marks pods on NotReady nodes as not ready.
#include "controller.hpp"
#include "node/node_plan.hpp"
#include "skiff/api/simulated_node.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kLeaseNamespace = "kube-node-lease";
constexpr Duration kStartupGrace = 60s;        // for a node that never reported
constexpr Duration kEvictionDelay = 10s;       // between two nodes of a zone: 0.1 a second
constexpr Duration kSlowEvictionDelay = 100s;  // in a large zone that is failing
constexpr std::size_t kLargeZone = 50;

std::string zone_of(const api::Object& node) {
  const Value& labels = node.labels();
  return labels["topology.kubernetes.io/region"].as_string() + "/" +
         labels["topology.kubernetes.io/zone"].as_string();
}

// Detects a status update from the kubelet. Only this controller sets Unknown.
bool last_heartbeat(const ObjectPtr& previous, const api::Object& current) {
  if (!previous) return true;
  return node_readiness(current.root()) != "Unknown" &&
         !((*previous)["status"]["conditions"] == current["status"]["conditions"]);
}

class NodeLifecycleController final : public LoopController {
 public:
  NodeLifecycleController(Context context, Duration grace)
      : LoopController(context),
        grace_(grace),
        nodes_(informer(resources::kNodes)),
        pods_(informer(resources::kPods)),
        leases_(informer(resources::kLeases.in(kLeaseNamespace))) {
    pods_.add_index(kPodsByNode, node_of_pod);
  }

  std::string_view name() const override { return "nodelifecycle"; }
  void watch(WorkQueue& queue) override;
  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  struct Health {
    TimePoint seen{};
    TimePoint extended{};      // the value that allow_for_stall() last gave `seen`
    bool pods_marked = false;  // for the present spell of not being ready
    // The state currently counted in zones_.
    std::string zone;
    bool ready = false;
  };
  struct Zone {
    std::size_t ready = 0;
    std::size_t not_ready = 0;
    TimePoint next_eviction{};
    // Nodes that are to be evicted from, one after another. Only the first keeps a timer.
    std::set<std::string> waiting;
    ZoneState state() const { return zone_state(ready, not_ready); }
  };

  void node_changed(const ObjectPtr& previous, const ObjectPtr& current, WorkQueue& queue);
  void count(Health& health, const api::Object* node);
  bool full_disruption() const;
  void allow_for_stall(Health& health) const;
  std::optional<Duration> time_left(const api::Object& node, const Health& health) const;
  std::optional<Duration> eviction_delay(const std::string& node);
  void cancel_eviction(const std::string& node);
  void wake_first(const Zone& zone);
  Task<Result<ObjectPtr>> mark_unknown(ObjectPtr node, Outcome* outcome);
  Task<Result<void>> mark_pods_not_ready(ObjectPtr node);

  Duration grace_;
  Informer& nodes_;
  Informer& pods_;
  Informer& leases_;
  std::map<std::string, Health> health_;
  std::map<std::string, Zone> zones_;
  WorkQueue* queue_ = nullptr;
};

void NodeLifecycleController::watch(WorkQueue& queue) {
  queue_ = &queue;
  nodes_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
    node_changed(previous, current, queue);
  });
  // A renewed Lease only moves the deadline: the timer that is under way finds that out.
  leases_.add_handler([this](const ObjectPtr& previous, const ObjectPtr& current) {
    if (!current) return;
    if (previous && (*previous)["spec"]["renewTime"] == (*current)["spec"]["renewTime"]) return;
    const auto health = health_.find(current->name());
    if (health != health_.end()) health->second.seen = context_.env.clock->now();
  });
}

void NodeLifecycleController::node_changed(const ObjectPtr& previous, const ObjectPtr& current,
                                           WorkQueue& queue) {
  if (!current) {
    cancel_eviction(previous->name());
    if (const auto gone = health_.find(previous->name()); gone != health_.end()) {
      count(gone->second, nullptr);
      health_.erase(gone);
    }
    event(*previous, "Normal", "RemovingNode",
          "Node " + previous->name() + " event: Removing Node " + previous->name() +
              " from Controller");
    return;
  }
  const auto [health, added] = health_.try_emplace(current->name());
  if (added || last_heartbeat(previous, *current)) {
    health->second.seen = context_.env.clock->now();
  }
  if (added && !previous) {
    event(*current, "Normal", "RegisteredNode",
          "Node " + current->name() + " event: Registered Node " + current->name() +
              " in Controller");
  }
  queue.add(current->key());
  count(health->second, current.get());
}

// Eviction depends on the health of the whole zone. Counts are updated incrementally, and waiting
// nodes are requeued when the zone's state changes.
void NodeLifecycleController::count(Health& health, const api::Object* node) {
  const bool ready = node != nullptr && node_readiness(node->root()) == "True";
  const std::string name = node != nullptr ? zone_of(*node) : "";
  if (node != nullptr && name == health.zone && ready == health.ready) return;
  const bool dark = full_disruption();
  std::set<std::string> changed;
  const auto add = [&](const std::string& zone_name, bool counts_as_ready, std::size_t n) {
    Zone& zone = zones_[zone_name];
    const ZoneState before = zone.state();
    (counts_as_ready ? zone.ready : zone.not_ready) += n;
    if (zone.state() != before) changed.insert(zone_name);
  };
  if (!health.zone.empty()) add(health.zone, health.ready, static_cast<std::size_t>(-1));
  if (node != nullptr) add(name, ready, 1);
  health.zone = name;
  health.ready = ready;
  const bool light = dark != full_disruption();
  for (const auto& [zone_name, zone] : zones_) {
    if (light || changed.contains(zone_name)) wake_first(zone);
  }
}

// If no node is ready, the control plane itself is probably partitioned.
bool NodeLifecycleController::full_disruption() const {
  return std::ranges::none_of(zones_, [](const auto& zone) { return zone.second.ready > 0; });
}

void NodeLifecycleController::wake_first(const Zone& zone) {
  if (!zone.waiting.empty()) queue_->add({"", *zone.waiting.begin()});
}

void NodeLifecycleController::cancel_eviction(const std::string& node) {
  const auto health = health_.find(node);
  if (health == health_.end()) return;
  Zone& zone = zones_[health->second.zone];
  const bool first = !zone.waiting.empty() && *zone.waiting.begin() == node;
  if (zone.waiting.erase(node) > 0 && first) wake_first(zone);
}

// A deadline that is noticed late means that this process was suspended, as by `skiff pause`, and
// could not receive heartbeats. The node then gets time for one more, once.
void NodeLifecycleController::allow_for_stall(Health& health) const {
  constexpr Duration kLate = 2s;
  constexpr Duration kExtension = 15s;
  const TimePoint moment = context_.env.clock->now();
  if (moment < health.seen + grace_ + kLate || health.seen == health.extended) return;
  health.extended = health.seen = moment - grace_ + std::min(grace_, kExtension);
}

// Returns the rest of the node's grace period, or nothing if it has expired.
std::optional<Duration> NodeLifecycleController::time_left(const api::Object& node,
                                                           const Health& health) const {
  const Duration grace = node_readiness(node.root()).empty() ? kStartupGrace : grace_;
  const Duration left = health.seen + grace - context_.env.clock->now();
  if (left <= Duration{}) return std::nullopt;
  return left;
}

Task<Result<Outcome>> NodeLifecycleController::reconcile(NamespacedName key) {
  Outcome outcome;
  ObjectPtr node = nodes_.get(key);
  const auto health = health_.find(key.name);
  if (!node || health == health_.end()) co_return outcome;
  // A simulated node has no kubelet that could fall silent, and no Lease.
  const bool simulated = api::is_simulated(node->root());
  if (node_readiness(node->root()) == "True") allow_for_stall(health->second);
  if (!simulated) outcome.requeue_after = time_left(*node, health->second);
  if (!simulated && !outcome.requeue_after) {
    SKIFF_CO_TRY(node, co_await mark_unknown(node, &outcome));
  }
  const std::string ready = node_readiness(node->root());
  const bool up = ready == "True" || ready.empty();
  // The node may have been removed while its status was written.
  const auto still = health_.find(key.name);
  if (still == health_.end()) co_return outcome;
  if (up) {
    still->second.pods_marked = false;
  } else if (!still->second.pods_marked) {
    SKIFF_CO_CHECK(co_await mark_pods_not_ready(node));
    if (const auto again = health_.find(key.name); again != health_.end()) {
      again->second.pods_marked = true;
    }
  }
  bool evict = false;
  if (wants_eviction_taint(node->root())) {
    const std::optional<Duration> delay = eviction_delay(key.name);
    evict = delay == Duration{};
    if (delay && !evict)
      outcome.requeue_after = std::min(outcome.requeue_after.value_or(*delay), *delay);
  } else {
    cancel_eviction(key.name);
  }
  Value taints = node_taints(node->root(), evict, now());
  const Value& present = (*node)["spec"]["taints"];
  if (taints == present || (taints.empty() && present.empty())) co_return outcome;
  Value next = node->root();
  if (taints.empty()) {
    next.member("spec").erase("taints");
  } else {
    next.member("spec").set("taints", std::move(taints));
  }
  Ref at = resources::kNodes.at("", key.name);
  const auto written = co_await update(std::move(at), std::move(next));
  if (written) {
    outcome.wrote(nodes_, **written);
  } else if (written.error().code != Code::not_found) {
    outcome.retry = written.error();
  }
  co_return outcome;
}

Task<Result<ObjectPtr>> NodeLifecycleController::mark_unknown(ObjectPtr node, Outcome* outcome) {
  Value status = unknown_status(node->root(), now());
  if (status == (*node)["status"]) co_return node;
  const auto written = co_await update_status(resources::kNodes, node, std::move(status));
  if (!written) co_return written.error();
  outcome->wrote(nodes_, **written);
  log::warn("controllers", "node stopped sending heartbeats", {{"node", node->name()}});
  event(**written, "Normal", "NodeNotReady",
        "Node " + node->name() + " status is now: NodeNotReady");
  co_return *written;
}

Task<Result<void>> NodeLifecycleController::mark_pods_not_ready(ObjectPtr node) {
  std::vector<Write> writes;
  for (const ObjectPtr& pod : pods_.by_index(kPodsByNode, node->name())) {
    if (!api::is_ready(pod->root())) continue;
    Value next = pod->root();
    Value ready = api::find_condition(next["status"], "Ready");
    ready.set("status", "False");
    ready.set("lastTransitionTime", format_time(now()));
    set_condition(next.member("status"), std::move(ready));
    Write write;
    write.type = Write::Type::update;
    write.ref = resources::kPods.at(pod->key()).sub("status");
    write.object = std::move(next);
    writes.push_back(std::move(write));
    event(*pod, "Warning", "NodeNotReady", "Node is not ready");
  }
  if (writes.empty()) co_return Result<void>{};
  const auto results = co_await context_.client->batch(std::move(writes));
  for (const auto& result : results) {
    if (!result && result.error().code != Code::not_found) co_return result.error();
  }
  co_return Result<void>{};
}

// Returns the delay before this node may get its NoExecute taint. Zero means now, and consumes a
// permit. nullopt means that the zone's state forbids it or another node is ahead.
std::optional<Duration> NodeLifecycleController::eviction_delay(const std::string& node) {
  const auto health = health_.find(node);
  if (health == health_.end()) return std::nullopt;
  Zone& zone = zones_[health->second.zone];
  zone.waiting.insert(node);
  if (full_disruption()) return std::nullopt;
  Duration pause = kEvictionDelay;
  if (zone.state() == ZoneState::partial) {
    if (zone.ready + zone.not_ready <= kLargeZone) return std::nullopt;
    pause = kSlowEvictionDelay;
  }
  const TimePoint moment = context_.env.clock->now();
  if (zone.next_eviction > moment) {
    if (*zone.waiting.begin() != node) return std::nullopt;
    return zone.next_eviction - moment;
  }
  zone.next_eviction = moment + pause;
  zone.waiting.erase(node);
  wake_first(zone);  // it waits for the next permit
  return Duration{};
}

}  // namespace

std::unique_ptr<Controller> make_node_lifecycle(Context context, const Options& options) {
  return std::make_unique<NodeLifecycleController>(context, options.node_grace);
}

}  // namespace skiff::controllers
