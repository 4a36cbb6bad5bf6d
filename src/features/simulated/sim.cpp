// `skiff sim FILE`: a cluster in virtual time, from a seed.
#include <algorithm>
#include <fstream>
#include <map>
#include <set>

#include "commands.hpp"
#include "report.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/features/simulated/cluster.hpp"
#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::simulated {
namespace {

using api::Quantity;
using api::corev1::Event;
using api::corev1::Node;
using api::corev1::Pod;

constexpr int kSamples = 240;

struct Amount {
  Quantity cpu;
  Quantity memory;
  void add(const api::ResourceList& more) {
    if (const auto at = more.find("cpu"); at != more.end()) cpu += at->second;
    if (const auto at = more.find("memory"); at != more.end()) memory += at->second;
  }
};

double fraction(const Quantity& part, const Quantity& whole) {
  const auto total = static_cast<double>(whole.milli_value());
  return total == 0 ? 0 : static_cast<double>(part.milli_value()) / total;
}

template <class T>
std::vector<api::Ptr<T>> list_all(Cluster& cluster) {
  auto list = cluster.run(client::Resource<T>(cluster.client()).list(""));
  return list ? std::move(list->items) : std::vector<api::Ptr<T>>();
}

void count_pod(Pod pod, const std::set<std::string>& ready_nodes, SimSample& out) {
  const auto& phase = pod.status().phase();
  if (phase == "Succeeded") {
    ++out.succeeded;
  } else if (phase == "Failed") {
    ++out.failed;
  } else if (pod.spec().node_name().empty()) {
    ++out.pending;
  } else if (!ready_nodes.contains(pod.spec().node_name())) {
    ++out.unreachable;
  } else {
    ++(api::is_ready(pod) ? out.running : out.starting);
  }
}

SimSample take_sample(Cluster& cluster, Duration at) {
  SimSample out;
  out.at = at;
  Amount requested;
  Amount allocatable;
  std::set<std::string> ready;
  for (const auto& node : list_all<Node>(cluster)) {
    if (!api::is_ready(*node)) continue;
    ready.insert(node->name());
    allocatable.add(api::amounts_of(node->status().allocatable().json()));
  }
  out.ready_nodes = static_cast<std::int64_t>(ready.size());
  for (const auto& pod : list_all<Pod>(cluster)) {
    count_pod(*pod, ready, out);
    if (!api::is_pod_terminal(*pod) && ready.contains(pod->spec().node_name())) {
      requested.add(api::pod_requests(pod->json()));
    }
  }
  out.cpu = fraction(requested.cpu, allocatable.cpu);
  out.memory = fraction(requested.memory, allocatable.memory);
  return out;
}

std::vector<SimWarning> count_warnings(Cluster& cluster) {
  std::map<std::string, SimWarning> by_reason;
  for (const auto& event : list_all<Event>(cluster)) {
    if (event->type() != "Warning") continue;
    SimWarning& p = by_reason[event->reason()];
    p.reason = event->reason();
    p.message = event->message();
    p.count += std::max<std::int64_t>(event->count(), 1);
  }
  std::vector<SimWarning> out;
  for (auto& [reason, p] : by_reason) out.push_back(std::move(p));
  std::ranges::stable_sort(out, std::greater<>(), &SimWarning::count);
  return out;
}

// A hash of the name, node and phase of every pod.
std::string checksum(Cluster& cluster) {
  std::uint64_t hash = kFnv64OffsetBasis;
  for (const auto& pod : list_all<Pod>(cluster)) {
    const std::string text =
        pod->key().to_string() + '@' + pod->spec().node_name() + '/' + pod->status().phase() + '\n';
    hash = fnv1a_64(text, hash);
  }
  return fmt::format("{:016x}", hash);
}

Result<void> apply_event(Cluster& cluster, const SimEvent& event) {
  if (event.kind == SimEvent::Kind::apply) return cluster.apply(event.manifest);
  if (event.kind == SimEvent::Kind::restart) {
    cluster.restart_controllers();
    return {};
  }
  const char* value = event.kind == SimEvent::Kind::node_failure ? "silent" : "true";
  for (const std::string& node : event.nodes) {
    api::Document<Node> patch;
    patch.edit().metadata().annotations().set(kSimulatedNode, value);
    const client::Resource<Node> nodes(cluster.client());
    SKIFF_CHECK(cluster.run(nodes.patch({"", node}, api::PatchType::merge, std::move(patch))));
  }
  return {};
}

Result<SimReport> run_scenario(const std::string& name, SimScenario scenario) {
  const RealClock real_clock;
  const TimePoint began = real_clock.now();
  ClusterOptions options;
  options.nodes = scenario.nodes;
  options.pods = scenario.pods;
  options.seed = scenario.seed;
  Cluster cluster(std::move(options));
  const TimePoint start = cluster.env().clock->now();
  const auto run_to = [&](Duration at) {
    cluster.run_for(std::max(start + at - cluster.env().clock->now(), Duration::zero()));
  };
  SimReport out;
  out.name = name;
  auto next = scenario.events.begin();
  for (int i = 0; i <= kSamples; ++i) {
    const Duration at = scenario.duration * i / kSamples;
    for (; next != scenario.events.end() && next->at <= at; ++next) {
      run_to(next->at);
      SKIFF_CHECK(annotate(apply_event(cluster, *next), next->text));
    }
    run_to(at);
    out.samples.push_back(take_sample(cluster, at));
  }
  out.warnings = count_warnings(cluster);
  out.checksum = checksum(cluster);
  out.scenario = std::move(scenario);
  out.seconds = std::chrono::duration<double>(real_clock.now() - began).count();
  return out;
}

}  // namespace

Result<int> sim_main(cmdutil::CommandLine& line) {
  const auto& html =
      line.value<std::string>("html", {}, "FILE", "write an HTML report with charts to this file");
  const auto& seed = line.value<std::optional<std::uint64_t>>(
      "seed", {}, "N",
      "random seed for generated names and tie-breaking (default: the scenario's seed)");
  const char* usage =
      "usage: skiff sim FILE [FLAGS]\n\n"
      "Simulates a cluster in virtual time, using the real API server, scheduler and controllers "
      "with simulated nodes. The same file and seed give the same result.\n";
  SKIFF_TRY(const auto files, line.parse(usage, {1}));
  log::set_level(log::Level::error);  // the report contains the events
  SKIFF_TRY(auto scenario, read_scenario(files[0]));
  if (seed) scenario.seed = *seed;
  SKIFF_TRY(const auto report, run_scenario(files[0], std::move(scenario)));
  print_out("{}", as_text(report));
  if (html.empty()) return 0;
  std::ofstream out(html);
  out << as_html(report);
  out.close();
  if (!out) return unavailable("failed to write " + html);
  print_out("\nCharts: {}\n", html);
  return 0;
}

}  // namespace skiff::simulated
