// Benchmarks the time to schedule a backlog of pending pods. The API is the real one, in memory; no
// kubelet and no controller takes part. Upstream's scheduler_perf measures the same.
//
//   bench_scheduler [NODES [PODS]]     default: 5000 nodes, 10000 pods
#include <fmt/format.h>

#include <cstdio>
#include <cstdlib>
#include <ctime>

#include "bench_loop.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::bench {
namespace {

using api::Value;
using client::Write;

struct Load {
  const char* name;
  const char* spec;       // of the pods, besides their containers
  bool preempts = false;  // every node is full of lower-priority pods
};

constexpr const char* kSpread =
    "topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, "
    "labelSelector: {matchLabels: {app: web}}}]";
constexpr const char* kAntiAffinity =
    "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: "
    "kubernetes.io/hostname, labelSelector: {matchLabels: {group: GROUP}}}]}}";
constexpr const char* kSomeZones =
    "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: "
    "[{matchExpressions: [{key: zone, operator: In, values: [z0, z1]}]}]}}}";
constexpr Load kLoads[] = {{"plain", "{}"},
                           {"spread over zones", kSpread},
                           {"not two of a group on a node", kAntiAffinity},
                           {"in two of three zones", kSomeZones},
                           {"in place of others", "priorityClassName: high", true}};

Write creation(client::Ref ref, Value object) {
  Write out;
  out.type = Write::Type::create;
  out.ref = std::move(ref);
  out.object = std::move(object);
  return out;
}

Value parsed(const std::string& yaml) { return api::parse_yaml(yaml).value(); }

Write node(std::int64_t i) {
  return creation(client::resources::kNodes,
                  parsed(fmt::format("metadata: {{name: n{0}, labels: {{kubernetes.io/hostname: "
                                     "n{0}, zone: z{1}}}}}\n"
                                     "status: {{allocatable: {{cpu: '4', memory: 32Gi, pods: "
                                     "'110'}}}}",
                                     i, i % 3)));
}

// Tolerates the not-ready taint, because no controller runs to remove it.
Write pod(const std::string& name, std::string spec, std::int64_t i, const char* cpu) {
  if (const std::size_t at = spec.find("GROUP"); at != std::string::npos) {
    spec.replace(at, 5, "g" + std::to_string(i % 10));
  }
  Value out = parsed(fmt::format(
      "metadata: {{name: {}, labels: {{app: web, group: g{}}}}}\n"
      "spec: {{containers: [{{name: c, image: i, resources: {{requests: {{cpu: {}, memory: "
      "64Mi}}}}}}], tolerations: [{{operator: Exists}}], terminationGracePeriodSeconds: 0}}",
      name, i % 10, cpu));
  const Value more = parsed(spec);
  for (const api::Member& m : more.members()) out.member("spec").set(m.name, m.value);
  return creation(client::resources::kPods.in("default"), std::move(out));
}

class Cluster {
 public:
  Cluster() {
    env_ = loop_.env();
    env_.random = &random_;
    env_.blocking = &blocking_;
  }

  // Returns wall and CPU seconds.
  std::pair<double, double> run(const Load& load, std::int64_t nodes, std::int64_t pods) {
    return loop_.run(schedule_all(&load, nodes, pods));
  }

 private:
  Task<void> write(std::vector<Write> writes) {
    constexpr std::size_t kAtOnce = 1000;
    for (std::size_t i = 0; i < writes.size(); i += kAtOnce) {
      const auto from = writes.begin() + static_cast<std::ptrdiff_t>(i);
      const auto to = from + static_cast<std::ptrdiff_t>(std::min(kAtOnce, writes.size() - i));
      std::vector<Write> some(std::make_move_iterator(from), std::make_move_iterator(to));
      const auto results = co_await client_->batch(std::move(some));
      for (const auto& done : results) {
        if (!done) fmt::print(stderr, "{}\n", done.error().message);
        SKIFF_ASSERT(done.has_value(), "a write is refused");
      }
    }
  }

  Task<void> prepare(const Load* load, std::int64_t nodes, std::int64_t pods) {
    std::vector<Write> writes;
    Ref classes{"scheduling.k8s.io", "v1", "priorityclasses", "", "", ""};
    writes.push_back(creation(std::move(classes), parsed("{metadata: {name: high}, value: 1000}")));
    writes.push_back(creation(client::resources::kServiceAccounts.in("default"),
                              parsed("{metadata: {name: default}}")));
    for (std::int64_t i = 0; i < nodes; ++i) writes.push_back(node(i));
    co_await write(std::exchange(writes, {}));
    // Fills each node, so that every new pod must preempt another.
    constexpr std::int64_t kFull = 4;
    for (std::int64_t i = 0; load->preempts && i < nodes * kFull; ++i) {
      const std::string on = "nodeName: n" + std::to_string(i / kFull);
      writes.push_back(pod("old-" + std::to_string(i), on, i, "'1'"));
    }
    for (std::int64_t i = 0; i < pods; ++i) {
      const char* cpu = load->preempts ? "'1'" : "100m";
      writes.push_back(pod("new-" + std::to_string(i), load->spec, i, cpu));
    }
    co_await write(std::move(writes));
  }

  Task<std::pair<double, double>> schedule_all(const Load* load, std::int64_t nodes,
                                               std::int64_t pods) {
    store::StoreOptions store_options;
    auto opened = co_await store::Store::open(env_, store::make_memory_log(), store_options);
    const std::unique_ptr<store::Store> store = std::move(opened.value());
    registry::Options registry_options;
    registry::Registry registry(env_, *store, registry_options);
    TaskGroup api(env_.executor);
    const Result<void> started = co_await registry.start(api);
    SKIFF_ASSERT(started.has_value(), "an API in memory does not start");
    registry::DirectClient client(registry, registry::master_user("bench"));
    client_ = &client;
    co_await prepare(load, nodes, pods);

    client::InformerFactory informers(env_, client);
    scheduler::Scheduler scheduler(env_, client, informers, scheduler::Options());
    Signal all(env_.executor);
    std::int64_t placed = 0;
    informers.get(client::resources::kPods).add_handler([&](const auto& before, const auto& now) {
      const auto has_node = [](const api::ObjectPtr& p) {
        return p && p->name().starts_with("new-") && !(*p)["spec"]["nodeName"].as_string().empty();
      };
      placed += has_node(now) && !has_node(before) ? 1 : 0;
      if (placed == pods) all.notify_all();
    });
    TaskGroup working(env_.executor);
    const TimePoint start = wall_clock.now();
    const std::clock_t processor = std::clock();
    informers.start(working);
    scheduler.start(working);
    while (placed < pods) co_await all.wait();
    const std::pair out{seconds_since(start),
                        static_cast<double>(std::clock() - processor) / CLOCKS_PER_SEC};
    for (TaskGroup* group : {&working, &api}) {
      group->cancel();
      co_await group->join();
    }
    (co_await store->close()).value();
    co_return out;
  }

  using Ref = client::Ref;
  Loop loop_;
  SeededRandom random_{1};
  BlockingPool blocking_{0};
  Env env_;
  client::Client* client_ = nullptr;
};

int run(std::int64_t nodes, std::int64_t pods) {
  fmt::print("{} nodes, {} pods\n\n| pods | pods/s | us of processor a pod |\n|---|---|---|\n",
             nodes, pods);
  for (const Load& load : kLoads) {
    // One on each node, at most.
    const std::int64_t count = load.preempts ? std::min(pods, nodes) : pods;
    const auto [seconds, processor] = Cluster().run(load, nodes, count);
    const auto each = static_cast<double>(count);
    fmt::print("| {} | {:.0f} | {:.0f} |\n", load.name, each / seconds, processor * 1e6 / each);
    std::fflush(stdout);
  }
  return 0;
}

}  // namespace
}  // namespace skiff::bench

int main(int argc, char** argv) {
  skiff::log::set_level(skiff::log::Level::error);
  const std::int64_t nodes = argc > 1 ? std::atoll(argv[1]) : 5000;
  const std::int64_t pods = argc > 2 ? std::atoll(argv[2]) : 10'000;
  return skiff::bench::run(nodes, pods);
}
