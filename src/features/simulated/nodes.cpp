// Simulated nodes and their pods.
#include "skiff/features/simulated/nodes.hpp"

#include <queue>

#include "addresses.hpp"
#include "pod_plan.hpp"
#include "skiff/api/client/conflict.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"

namespace skiff::simulated {
namespace {

using api::NamespacedName;
using api::Ptr;
using api::corev1::Node;
using api::corev1::Pod;
using client::Write;

constexpr const char* kPodsByNode = "spec.nodeName";
constexpr const char* kCreatedAtStart = "skiff.io/simulated-at-start";  // a label
constexpr std::size_t kBatch = 100;  // a batch occupies the event loop for its whole length
constexpr Duration kRetryDelay = 1s;

// Fills in the status fields that make a node schedulable.
void complete_status(api::Editor<api::corev1::NodeStatus> status, const std::string& now) {
  // The size of a large server. Users can apply their own Node objects for other sizes.
  constexpr std::pair<const char*, const char*> kCapacity[] = {
      {"cpu", "32"}, {"memory", "256Gi"}, {"ephemeral-storage", "1Ti"}, {"pods", "110"}};
  if (status.view().capacity().empty()) {
    for (const auto& [resource, amount] : kCapacity)
      status.capacity().set(resource, api::Value(amount));
  }
  if (status.view().allocatable().empty()) status.set_allocatable(status.view().capacity());
  status.conditions().reset();
  for (const std::string_view type : {"MemoryPressure", "DiskPressure", "PIDPressure", "Ready"}) {
    status.conditions()
        .add()
        .set_type(type)
        .set_status(type == "Ready" ? "True" : "False")
        .set_reason("Simulated")
        .set_message("this node is simulated")
        .set_last_heartbeat_time(now)
        .set_last_transition_time(now);
  }
}

api::Document<Node> new_node(const std::string& name, std::int64_t number, const std::string& now) {
  constexpr std::int64_t kZones = 3;
  api::Document<Node> node;
  const auto metadata = node.edit().metadata().set_name(name);
  const auto labels = metadata.labels();
  labels.set("kubernetes.io/hostname", name);
  labels.set("kubernetes.io/os", "linux");
  labels.set("kubernetes.io/arch", "amd64");
  labels.set("beta.kubernetes.io/os", "linux");
  labels.set("beta.kubernetes.io/arch", "amd64");
  labels.set(kCreatedAtStart, "true");
  labels.set(kSimulatedNode, "true");
  labels.set("topology.kubernetes.io/region", "sim");
  labels.set("topology.kubernetes.io/zone", "sim-" + std::string(1, "abc"[number % kZones]));
  metadata.annotations().set(kSimulatedNode, "true");
  complete_status(node.edit().status(), now);
  return node;
}

}  // namespace

struct Nodes::State {
  // A step that is due unless the pod has changed meanwhile: then another one was planned.
  struct ScheduledStep {
    TimePoint when;
    NamespacedName pod;
    std::string resource_version;
    bool operator<(const ScheduledStep& other) const { return when > other.when; }
  };

  State(Env env_, client::Client& client_, client::InformerFactory& informers, Options options_)
      : env(env_),
        client(client_),
        options(std::move(options_)),
        nodes(informers),
        pods(informers),
        work_added(env_.executor) {
    pods.add_index(kPodsByNode, [](Pod pod) {
      const auto& node = pod.spec().node_name();
      return node.empty() ? std::vector<std::string>() : std::vector<std::string>{node};
    });
    nodes.add_handler([this](const Ptr<Node>& before, const Ptr<Node>& current) {
      if (current) node_changed(before, *current);
    });
    pods.add_handler(
        [this](const Ptr<Pod>& before, const Ptr<Pod>& current) { pod_changed(before, current); });
  }

  bool simulates(const std::string& node) const {
    const Ptr<Node> found = node.empty() ? nullptr : nodes.get("", node);
    return found && is_simulated(found->json());
  }

  void node_changed(const Ptr<Node>& before, Node node) {
    if (!is_simulated(node.json())) return;
    if (!api::is_ready(node)) {
      not_ready.push_back(node.name());
      work_added.notify_all();
    }
    if (before && is_simulated(before->json())) return;
    for (const Ptr<Pod>& pod : pods.by_index(kPodsByNode, node.name())) plan(*pod);
  }

  void pod_changed(const Ptr<Pod>& before, const Ptr<Pod>& current) {
    const Pod pod = current ? *current : *before;
    const auto& address = pod.status().pod_ip();
    if (!address.empty()) addresses.set(address, current && !api::is_pod_terminal(*current));
    if (current && simulates(pod.spec().node_name())) plan(pod);
  }

  void plan(Pod pod) {
    const auto step = next_step(pod, rule_for(options.rules, pod), "", env.clock->wall());
    if (!step) return;
    due.push({env.clock->now() + step->after, pod.key(), pod.resource_version()});
    work_added.notify_all();
  }

  // Returns the write for a due step, or nullopt if the step is stale.
  std::optional<Write> write_for_step(const ScheduledStep& next) {
    const Ptr<Pod> pod = pods.get(next.pod);
    if (!pod || pod->resource_version() != next.resource_version) return std::nullopt;
    if (!simulates(pod->spec().node_name())) return std::nullopt;
    const bool starts = !pod->status().has_start_time() && !pod->deleting();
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
    api::Document<Pod> patch;
    patch.edit().metadata().set_uid(pod->uid());
    patch.edit().set_status(std::move(step->status));
    write.object = std::move(patch).release();
    return write;
  }

  Task<void> write_steps() {
    std::vector<Write> writes;
    std::vector<ScheduledStep> steps;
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
      const Error& error = results[i].error();
      if (error.code == Code::not_found || client::is_conflict(error))
        continue;  // its next change is planned
      steps[i].when = env.clock->now() + kRetryDelay;
      due.push(steps[i]);
    }
  }

  // Initializes nodes that have not been simulated yet.
  Task<void> make_nodes_ready() {
    std::vector<Write> writes;
    const std::string now = format_time(env.clock->wall());
    while (!not_ready.empty() && writes.size() < kBatch) {
      const Ptr<Node> node = nodes.get("", not_ready.back());
      not_ready.pop_back();
      if (!node || api::is_ready(*node) || !is_simulated(node->json())) continue;
      Write write;
      write.type = Write::Type::patch;
      write.ref = client::resources::kNodes.at("", node->name()).sub("status");
      api::Document<Node> patch;
      complete_status(patch.edit().set_status(node->status()).status(), now);
      write.object = std::move(patch).release();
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

  Task<void> run_simulation() {
    co_await pods.wait_synced();  // until then, some addresses in use are unknown
    for (;;) {
      while (!not_ready.empty()) co_await make_nodes_ready();
      if (due.empty()) {
        co_await work_added.wait();
        continue;
      }
      const TimePoint next = due.top().when;
      if (next > env.clock->now()) {
        co_await race(env.clock->sleep_until(next), work_added.wait());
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
      const std::string name = fmt::format("sim-{}", i);
      if (nodes.get("", name)) continue;
      Write write;
      write.ref = client::resources::kNodes;
      write.object = new_node(name, i, now).release();
      writes.push_back(std::move(write));
    }
    for (const Ptr<Node>& node : nodes.all()) {
      if (!node->labels().contains(kCreatedAtStart)) continue;
      const std::string number = node->name().substr(node->name().rfind('-') + 1);
      if (std::atoll(number.c_str()) < options.nodes) continue;
      Write write;
      write.type = Write::Type::remove;
      write.ref = client::resources::kNodes.at(node->key());
      writes.push_back(std::move(write));
    }
    while (!writes.empty()) {
      const std::size_t count = std::min(kBatch, writes.size());
      const auto batch_begin = writes.end() - static_cast<std::ptrdiff_t>(count);
      std::vector<Write> batch(std::make_move_iterator(batch_begin),
                               std::make_move_iterator(writes.end()));
      writes.erase(batch_begin, writes.end());
      const auto results = co_await client.batch(std::move(batch));
      for (const auto& result : results) {
        if (result || result.error().code == Code::already_exists) continue;
        log::warn("simulated", "failed to create simulated node", {{"error", result.error()}});
      }
    }
  }

  Env env;
  client::Client& client;
  Options options;
  client::TypedInformer<Node> nodes;
  client::TypedInformer<Pod> pods;
  Signal work_added;
  std::priority_queue<ScheduledStep> due;
  std::vector<std::string> not_ready;  // names of simulated nodes
  Addresses addresses;
};

bool is_simulated(const api::Value& node) {
  const auto annotations = api::ObjectView(node).annotations();
  return annotations[kSimulatedNode] == "true" || annotations["kwok.x-k8s.io/node"] == "fake";
}

Nodes::Nodes(Env env, client::Client& client, client::InformerFactory& informers, Options options)
    : state_(std::make_unique<State>(env, client, informers, std::move(options))) {
  // An embedded cluster registers no features. The static makes this safe on several threads.
  [[maybe_unused]] static const bool declared = [] {
    wellknown::declare_virtual_nodes(is_simulated);
    return true;
  }();
}
Nodes::~Nodes() = default;

void Nodes::start(TaskGroup& group) {
  group.spawn("simulated nodes", state_->run_simulation());
  group.spawn("number of simulated nodes", state_->reconcile_count());
}

}  // namespace skiff::simulated
