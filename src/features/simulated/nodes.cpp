// Simulated nodes and their pods.
#include "skiff/simulated/nodes.hpp"

#include <queue>

#include "addresses.hpp"
#include "pod_plan.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/wellknown/simulated_node.hpp"

namespace skiff::simulated {
namespace {

using api::NamespacedName;
using api::ObjectPtr;
using api::Value;
using client::Write;

constexpr const char* kPodsByNode = "spec.nodeName";
constexpr const char* kCreatedAtStart = "skiff.io/simulated-at-start";  // a label
constexpr std::size_t kBatch = 100;  // a batch occupies the event loop for its whole length
constexpr Duration kRetryDelay = 1s;

// The size of a large server. Users can apply their own Node objects for other sizes.
Value default_resources() {
  return Value::object(
      {{"cpu", "32"}, {"memory", "256Gi"}, {"ephemeral-storage", "1Ti"}, {"pods", "110"}});
}

Value conditions(const std::string& now) {
  Value out = Value::array();
  for (const char* type : {"MemoryPressure", "DiskPressure", "PIDPressure", "Ready"}) {
    const bool ready = std::string_view(type) == "Ready";
    Value c = Value::object({{"type", type}, {"status", ready ? "True" : "False"}});
    c.set("reason", "Simulated");
    c.set("message", "this node is simulated");
    c.set("lastHeartbeatTime", now);
    c.set("lastTransitionTime", now);
    out.push_back(std::move(c));
  }
  return out;
}

// Fills in the status fields that make a node schedulable.
Value complete_status(const Value& status, const std::string& now) {
  Value out = status.is_null() ? Value::object() : status;
  if (out["capacity"].empty()) out.set("capacity", default_resources());
  if (out["allocatable"].empty()) out.set("allocatable", out["capacity"]);
  out.set("conditions", conditions(now));
  return out;
}

Value new_node(const std::string& name, std::int64_t number, const std::string& now) {
  constexpr std::int64_t kZones = 3;
  Value labels = Value::object({{"kubernetes.io/hostname", name},
                                {"kubernetes.io/os", "linux"},
                                {"kubernetes.io/arch", "amd64"},
                                {kCreatedAtStart, "true"}});
  labels.set("topology.kubernetes.io/region", "sim");
  labels.set("topology.kubernetes.io/zone", "sim-" + std::string(1, "abc"[number % kZones]));
  Value metadata = Value::object({{"name", name}, {"labels", std::move(labels)}});
  metadata.set("annotations", Value::object({{wellknown::kSimulatedNode, "true"}}));
  Value out = Value::object({{"metadata", std::move(metadata)}});
  out.set("status", complete_status(Value(), now));
  return out;
}

bool is_ready(const api::Object& node) { return api::is_ready(node.root()); }

}  // namespace

struct Nodes::State {
  // A step that is due unless the pod has changed meanwhile: then another one was planned.
  struct Due {
    TimePoint when;
    NamespacedName pod;
    std::string revision;
    bool operator<(const Due& other) const { return when > other.when; }
  };

  State(Env env_, client::Client& client_, client::InformerFactory& informers, Options options_)
      : env(env_),
        client(client_),
        options(std::move(options_)),
        nodes(informers.get(client::resources::kNodes)),
        pods(informers.get(client::resources::kPods)),
        more(env_.executor) {
    pods.add_index(kPodsByNode, [](const api::Object& pod) {
      const std::string& node = pod["spec"]["nodeName"].as_string();
      return node.empty() ? std::vector<std::string>() : std::vector<std::string>{node};
    });
    nodes.add_handler([this](const ObjectPtr& before, const ObjectPtr& now) {
      if (now) node_changed(before, *now);
    });
    pods.add_handler(
        [this](const ObjectPtr& before, const ObjectPtr& now) { pod_changed(before, now); });
  }

  bool is_simulated(const std::string& node) const {
    const ObjectPtr found = node.empty() ? nullptr : nodes.get("", node);
    return found && wellknown::is_simulated(found->root());
  }

  void node_changed(const ObjectPtr& before, const api::Object& node) {
    if (!wellknown::is_simulated(node.root())) return;
    if (!is_ready(node)) {
      waking.push_back(node.name());
      more.notify_all();
    }
    if (before && wellknown::is_simulated(before->root())) return;
    for (const ObjectPtr& pod : pods.by_index(kPodsByNode, node.name())) plan(*pod);
  }

  void pod_changed(const ObjectPtr& before, const ObjectPtr& now) {
    const api::Object& pod = now ? *now : *before;
    const std::string& address = pod["status"]["podIP"].as_string();
    if (!address.empty()) addresses.set(address, now && !api::is_pod_terminal(now->root()));
    if (now && is_simulated(pod["spec"]["nodeName"].as_string())) plan(pod);
  }

  void plan(const api::Object& pod) {
    const auto step = next_step(pod, rule_for(options.rules, pod), "", env.clock->wall());
    if (!step) return;
    due.push({env.clock->now() + step->after, pod.key(), pod.resource_version()});
    more.notify_all();
  }

  // Returns the write for a due step, or nullopt if the step is stale.
  std::optional<Write> write_for_step(const Due& next) {
    const ObjectPtr pod = pods.get(next.pod);
    if (!pod || pod->resource_version() != next.revision) return std::nullopt;
    if (!is_simulated((*pod)["spec"]["nodeName"].as_string())) return std::nullopt;
    const bool starts = (*pod)["status"]["startTime"].is_null() && !pod->deleting();
    const std::string address = starts ? addresses.take() : "";
    auto step = next_step(*pod, rule_for(options.rules, *pod), address, env.clock->wall());
    if (!step) return std::nullopt;
    Write write;
    write.ref = client::resources::kPods.at(next.pod);
    if (step->remove) {
      write.type = Write::Type::remove;
      write.delete_options.uid = pod->uid();
      write.delete_options.grace_period_seconds = 0;
      return write;
    }
    write.type = Write::Type::patch;
    write.ref.subresource = "status";
    write.object = Value::object({{"metadata", Value::object({{"uid", pod->uid()}})}});
    write.object.set("status", std::move(step->status));
    return write;
  }

  Task<void> write_steps() {
    std::vector<Write> writes;
    std::vector<Due> steps;
    const TimePoint now = env.clock->now();
    while (!due.empty() && due.top().when <= now && writes.size() < kBatch) {
      if (auto write = write_for_step(due.top())) {
        writes.push_back(std::move(*write));
        steps.push_back(due.top());
      }
      due.pop();
    }
    if (writes.empty()) co_return;
    const auto results = co_await client.batch(std::move(writes));
    for (std::size_t i = 0; i < results.size(); ++i) {
      if (results[i]) continue;
      const Code code = results[i].error().code;
      if (code == Code::not_found || code == Code::conflict) continue;  // it has changed: see there
      steps[i].when = env.clock->now() + kRetryDelay;
      due.push(steps[i]);
    }
  }

  // Initializes nodes that have not been simulated yet.
  Task<void> wake_nodes() {
    std::vector<Write> writes;
    const std::string now = format_time(env.clock->wall());
    while (!waking.empty() && writes.size() < kBatch) {
      const ObjectPtr node = nodes.get("", waking.back());
      waking.pop_back();
      if (!node || is_ready(*node) || !wellknown::is_simulated(node->root())) continue;
      Write write;
      write.type = Write::Type::patch;
      write.ref = client::resources::kNodes.at("", node->name()).sub("status");
      write.object = Value::object({{"status", complete_status((*node)["status"], now)}});
      writes.push_back(std::move(write));
    }
    if (writes.empty()) co_return;
    const auto results = co_await client.batch(std::move(writes));
    for (const auto& result : results) {
      if (!result)
        log::warn("simulated", "failed to send simulated node heartbeat",
                  {{"error", result.error()}});
    }
  }

  Task<void> run_pods() {
    co_await pods.wait_synced();  // until then, some addresses in use are unknown
    for (;;) {
      while (!waking.empty()) co_await wake_nodes();
      if (due.empty()) {
        co_await more.wait();
        continue;
      }
      const TimePoint next = due.top().when;
      if (next > env.clock->now()) {
        Task<void> time = env.clock->sleep_until(next);
        co_await race(std::move(time), more.wait());
        continue;
      }
      co_await write_steps();
    }
  }

  // Creates the configured nodes and deletes extra ones from earlier runs.
  Task<void> reconcile_count() {
    co_await nodes.wait_synced();
    std::vector<Write> writes;
    const std::string now = format_time(env.clock->wall());
    for (std::int64_t i = 0; i < options.nodes; ++i) {
      const std::string name = "sim-" + std::to_string(i);
      if (nodes.get("", name)) continue;
      Write write;
      write.ref = client::resources::kNodes;
      write.object = new_node(name, i, now);
      writes.push_back(std::move(write));
    }
    for (const auto& [key, node] : nodes.all()) {
      if (!node->labels().has(kCreatedAtStart)) continue;
      const std::string number = key.name.substr(key.name.rfind('-') + 1);
      if (std::atoll(number.c_str()) < options.nodes) continue;
      Write write;
      write.type = Write::Type::remove;
      write.ref = client::resources::kNodes.at(key);
      writes.push_back(std::move(write));
    }
    while (!writes.empty()) {
      const std::size_t count = std::min(kBatch, writes.size());
      const auto middle = writes.end() - static_cast<std::ptrdiff_t>(count);
      std::vector<Write> some(std::make_move_iterator(middle),
                              std::make_move_iterator(writes.end()));
      writes.erase(middle, writes.end());
      const auto results = co_await client.batch(std::move(some));
      for (const auto& result : results) {
        if (result || result.error().code == Code::already_exists) continue;
        log::warn("simulated", "failed to create simulated node", {{"error", result.error()}});
      }
    }
  }

  Env env;
  client::Client& client;
  Options options;
  client::Informer& nodes;
  client::Informer& pods;
  Signal more;
  std::priority_queue<Due> due;
  std::vector<std::string> waking;  // names of nodes
  Addresses addresses;
};

Nodes::Nodes(Env env, client::Client& client, client::InformerFactory& informers, Options options)
    : state_(std::make_unique<State>(env, client, informers, std::move(options))) {}
Nodes::~Nodes() = default;

void Nodes::start(TaskGroup& group) {
  group.spawn("simulated nodes", state_->run_pods());
  group.spawn("number of simulated nodes", state_->reconcile_count());
}

}  // namespace skiff::simulated
