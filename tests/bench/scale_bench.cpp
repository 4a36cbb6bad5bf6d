// Control plane scalability: nodes that register, a Deployment whose pods are created, scheduled,
// started and counted, and all nodes becoming unreachable at once. API, controllers and scheduler
// are the real ones, in one process with simulated nodes. It measures CPU time, which other
// programs disturb less than wall time.
//
//   bench_scale [--svg FILE] [--quick]
//   bench_scale NODES PODS              one size, plain pods
#include <fmt/format.h>

#include <cstdio>
#include <cstring>
#include <ctime>
#include <fstream>

#include "scale_plot.hpp"
#include "skiff/features/simulated/cluster.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::bench {
namespace {

struct Kind {
  const char* name;
  const char* spec;  // of the pods, besides their containers
};
constexpr Kind kKinds[] = {
    {"plain", ""},
    {"spread over zones",
     "topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, "
     "whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: big}}}],"},
    {"in two of three zones",
     "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: "
     "{nodeSelectorTerms: [{matchExpressions: [{key: topology.kubernetes.io/zone, operator: In, "
     "values: [sim-a, sim-b]}]}]}}},"},
};
constexpr Duration kTimeout = 5min;

std::string deployment(std::int64_t pods, const char* spec) {
  return fmt::format(
      "{{apiVersion: apps/v1, kind: Deployment, metadata: {{name: big}}, spec: {{replicas: {}, "
      "selector: {{matchLabels: {{app: big}}}}, template: {{metadata: {{labels: {{app: big}}}}, "
      "spec: {{{} containers: [{{name: c, image: i, resources: {{requests: {{cpu: 100m, memory: "
      "64Mi}}}}}}]}}}}}}}}",
      pods, spec);
}

double processor_seconds() { return static_cast<double>(std::clock()) / CLOCKS_PER_SEC; }

// Readiness counts, maintained incrementally.
struct Counts {
  explicit Counts(simulated::Cluster& of)
      : cluster(of), informers(of.env(), of.client()), tasks(of.env().executor) {
    count(client::resources::kNodes, &nodes);
    count(client::resources::kPods, &pods);
    informers.start(tasks);
  }
  ~Counts() {
    tasks.cancel();
    cluster.run(tasks.join());
  }
  void count(const client::Ref& ref, std::int64_t* number) {
    informers.get(ref).add_handler([number](const auto& before, const auto& now) {
      *number += (now && ready(*now) ? 1 : 0) - (before && ready(*before) ? 1 : 0);
    });
  }
  static bool ready(const api::Object& object) {
    for (const api::Value& c : object["status"]["conditions"].items()) {
      if (c["type"].as_string() == "Ready") return c["status"].as_string() == "True";
    }
    return false;
  }
  simulated::Cluster& cluster;
  client::InformerFactory informers;
  TaskGroup tasks;
  Duration longest{};  // the highest request latency
  std::int64_t nodes = 0;
  std::int64_t pods = 0;
};

// Sends a small request a hundred times a second, and records the highest latency.
Task<void> probe_latency(simulated::Cluster* cluster, Duration* longest) {
  Clock& clock = *cluster->env().clock;
  for (TimePoint next = clock.now();;) {
    next = std::max(next + 10ms, clock.now());
    co_await clock.sleep_until(next);
    client::Ref something = client::resources::kNamespaces.at("", "default");
    (void)co_await cluster->client().get(std::move(something));
    *longest = std::max(*longest, clock.now() - next);
  }
}

struct Measured {
  double node_us = 0;  // CPU time to register one node
  double pod_us = 0;   // CPU time until one pod runs and is counted
  double pods_a_second = 0;
  double node_failure_s = 0;  // CPU time until all nodes and pods are marked unreachable
  double max_ms = 0;          // the highest request latency meanwhile
};

// All nodes at once, as when a switch dies.
void fail_all_nodes(simulated::Cluster& cluster, Counts& counts, std::int64_t nodes,
                    Measured& out) {
  const double start = processor_seconds();
  std::vector<client::Write> writes(static_cast<std::size_t>(nodes));
  for (std::int64_t i = 0; i < nodes; ++i) {
    client::Write& w = writes[static_cast<std::size_t>(i)];
    w.type = client::Write::Type::patch;
    w.ref = client::resources::kNodes.at("", "sim-" + std::to_string(i));
    w.object = api::Value::object();
    w.object.member("metadata").member("annotations").set("skiff.io/simulated", "silent");
  }
  cluster.run(cluster.client().batch(std::move(writes)));
  counts.tasks.spawn("asks", probe_latency(&cluster, &counts.longest));
  const auto all = [&] { return counts.nodes == 0 && counts.pods == 0; };
  if (!cluster.run_until(all, kTimeout)) std::fprintf(stderr, "some nodes seem to live on\n");
  out.node_failure_s = processor_seconds() - start;
  out.max_ms = std::chrono::duration<double, std::milli>(counts.longest).count();
}

Measured measure(std::int64_t nodes, std::int64_t pods, const Kind& kind) {
  Measured out;
  const double begin = processor_seconds();
  simulated::ClusterOptions options;
  options.nodes = nodes;
  options.real_time = true;
  options.controllers.node_grace = 1s;  // detect failed nodes quickly
  simulated::Cluster cluster(std::move(options));
  Counts counts(cluster);
  cluster.run_until([&] { return counts.nodes == nodes; }, kTimeout);
  const double there = processor_seconds();
  out.node_us = (there - begin) * 1e6 / static_cast<double>(nodes);
  const TimePoint start = cluster.env().clock->now();
  cluster.apply(deployment(pods, kind.spec)).value();
  if (!cluster.run_until([&] { return counts.pods == pods; }, kTimeout)) {
    std::fprintf(stderr, "%s: only %lld pods run\n", kind.name,
                 static_cast<long long>(counts.pods));
  }
  const std::chrono::duration<double> passed = cluster.env().clock->now() - start;
  out.pod_us = (processor_seconds() - there) * 1e6 / static_cast<double>(pods);
  out.pods_a_second = static_cast<double>(pods) / passed.count();
  if (&kind == &kKinds[0]) fail_all_nodes(cluster, counts, nodes, out);
  return out;
}

// A row for each size: (nodes, pods).
using Sizes = std::vector<std::pair<std::int64_t, std::int64_t>>;

Panel sweep(const Sizes& sizes, bool by_nodes) {
  Panel panel;
  panel.x_title = by_nodes ? fmt::format("nodes ({} pods)", sizes.front().second)
                           : fmt::format("pods ({} nodes)", sizes.front().first);
  for (const Kind& kind : kKinds) panel.curves.push_back({std::string("a pod, ") + kind.name, {}});
  if (by_nodes) panel.curves.push_back({"a node that registers", {}});
  fmt::print(
      "\n| nodes | pods | us a node | us a pod: {} | {} | {} | pods/s | all silent | longest "
      "answer then |\n|---|---|---|---|---|---|---|---|---|\n",
      kKinds[0].name, kKinds[1].name, kKinds[2].name);
  for (const auto& [nodes, pods] : sizes) {
    const auto x = static_cast<double>(by_nodes ? nodes : pods);
    Measured all[std::size(kKinds)];
    for (std::size_t k = 0; k < std::size(kKinds); ++k) {
      all[k] = measure(nodes, pods, kKinds[k]);
      panel.curves[k].points.emplace_back(x, all[k].pod_us);
    }
    if (by_nodes) panel.curves.back().points.emplace_back(x, all[0].node_us);
    fmt::print("| {} | {} | {:.0f} | {:.0f} | {:.0f} | {:.0f} | {:.0f} | {:.1f} s | {:.0f} ms |\n",
               nodes, pods, all[0].node_us, all[0].pod_us, all[1].pod_us, all[2].pod_us,
               all[0].pods_a_second, all[0].node_failure_s, all[0].max_ms);
    std::fflush(stdout);
  }
  return panel;
}

}  // namespace

int run_one(std::int64_t nodes, std::int64_t pods) {
  const Measured m = measure(nodes, pods, kKinds[0]);
  fmt::print(
      "{:.0f} us a node, {:.0f} us a pod, {:.0f} pods/s; all silent {:.1f} s, longest answer "
      "{:.0f} ms\n",
      m.node_us, m.pod_us, m.pods_a_second, m.node_failure_s, m.max_ms);
  return 0;
}

int run(const std::string& svg, bool quick) {
  const Sizes by_nodes =
      quick ? Sizes{{100, 500}, {300, 500}}
            : Sizes{{100, 5000}, {300, 5000}, {1000, 5000}, {3000, 5000}, {5000, 5000}};
  const Sizes by_pods = quick ? Sizes{{100, 500}, {100, 1000}}
                              : Sizes{{1000, 1000}, {1000, 3000}, {1000, 10'000}, {1000, 30'000}};
  std::vector<Panel> panels;
  panels.push_back(sweep(by_nodes, true));
  panels.push_back(sweep(by_pods, false));
  if (!svg.empty()) std::ofstream(svg) << plot("CPU time, us", panels);
  return 0;
}

}  // namespace skiff::bench

int main(int argc, char** argv) {
  std::string svg;
  bool quick = false;
  for (int i = 1; i < argc; ++i) {
    if (std::strcmp(argv[i], "--quick") == 0) quick = true;
    if (std::strcmp(argv[i], "--svg") == 0 && i + 1 < argc) svg = argv[++i];
  }
  skiff::log::set_level(skiff::log::Level::error);
  if (argc == 3 && argv[1][0] != '-') {
    return skiff::bench::run_one(std::atoll(argv[1]), std::atoll(argv[2]));
  }
  return skiff::bench::run(svg, quick);
}
