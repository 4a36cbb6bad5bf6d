#include "skiff/features/diagnostics/health.hpp"

#include <map>

#include "skiff/api/codec.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/api/wellknown/node_metadata.hpp"
#include "skiff/features/ingress/proxy_ports.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/agent/problems.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::diagnostics {
namespace {

using api::Value;
using api::corev1::Node;

// A node can write anything there, so both lines name their source.
void add_reported_problems(Node node, Health& out) {
  for (const char* key : {"skiff.io/quarantine", agent::kProblemsAnnotation}) {
    const auto listed = api::parse_record<cmdutil::StatusWarnings>(node.annotations()[key]);
    if (!listed) continue;
    for (const cmdutil::StatusWarning& problem : *listed) {
      out.warnings.push_back(
          {"node " + node.name() + ": " + problem.what, "that node suggests: " + problem.advice});
    }
  }
}

constexpr std::pair<const char*, const char*> kPressureAdvice[] = {
    {"MemoryPressure", "skiff kubectl top pod -A --sort-by=memory shows usage per pod"},
    {"DiskPressure",
     "free space on that node; skiff keeps volumes, and imported images that have a tag (skiff "
     "image prune --all)"},
    {"PIDPressure", "find the pod that starts too many processes, or raise kernel.pid_max"}};

void check_node(Node node, Health& out) {
  const auto& name = node.name();
  const auto ready = api::find_condition(node.status(), "Ready");
  const auto& local_cluster = node.labels()[wellknown::kLocalCluster];
  if (ready.status() != "True") {
    out.warnings.push_back({"node " + name + " is not ready: " + ready.message(),
                            local_cluster.empty()
                                ? "restart skiff on that node; if the machine is permanently lost: "
                                  "skiff kubectl delete node " +
                                      cmdutil::shell_word(name)
                                : "skiff up " + cmdutil::shell_word(local_cluster) +
                                      " starts nodes that have stopped"});
  } else if (node.spec().unschedulable()) {
    out.warnings.push_back(
        {"node " + name + " is cordoned", "skiff kubectl uncordon " + cmdutil::shell_word(name)});
  }
  for (const ingress::ProxyPort& port : ingress::proxy_ports(node)) {
    if (port.error.empty()) continue;
    out.warnings.push_back(
        {fmt::format("node {} does not serve Ingresses or Gateways on port {}: {}", name,
                     port.number, port.error),
         "remove the cause; skiff retries"});
  }
  for (const auto& [type, advice] : kPressureAdvice) {
    const auto pressure = api::find_condition(node.status(), type);
    if (pressure.status() != "True") continue;
    out.warnings.push_back({"node " + name + " has " + type + ": " + pressure.message(), advice});
  }
}

// Removing a member takes a quorum, and a server that uses etcd must have stopped.
void check_members(const cmdutil::ClusterStatus& server, Health& out) {
  const bool removable = server.datastore == "raft" && server.quorum;
  const auto removal = [](const std::string& name) {
    return "; if it is permanently lost: skiff server remove " + cmdutil::shell_word(name);
  };
  for (const auto& member : server.servers) {
    if (member.healthy) continue;
    const std::string& name = member.name;
    out.warnings.push_back({"server " + name + " is unhealthy: " +
                                (member.error.empty() ? "unknown cause" : member.error),
                            "check that skiff runs on that machine, and its log, disk and network" +
                                (removable ? removal(name) : "")});
  }
  for (const std::string& name : server.absent_servers) {
    out.warnings.push_back({"server " + name + " has stopped or cannot reach etcd",
                            "start skiff on that machine, or see its log" + removal(name)});
  }
}

void check_server(const cmdutil::ClusterStatus& server, Health& out) {
  if (!server.datastore.empty() && !server.quorum) {
    const bool raft = server.datastore == "raft";
    out.warnings.push_back({"server " + server.served_by +
                                " cannot write, so the state of nodes and pods may be outdated",
                            raft ? "restart the failed servers, or restore the connection to them"
                                 : "restart etcd, or restore the connection to it"});
  }
  check_members(server, out);
  for (const auto& warning : server.warnings) {
    out.warnings.push_back({warning.what, warning.advice});
  }
  for (const auto& problem : server.key_troubles) {
    out.warnings.push_back({problem,
                            "unless you are rotating this key, restore the file before the server "
                            "restarts: see docs/reference/repair.md"});
  }
  for (const auto& failure : server.snapshot_troubles) {
    out.warnings.push_back(
        {failure, "the server retries automatically; skiff snapshot ls lists existing snapshots"});
  }
  for (const auto& failure : server.webhook_troubles) {
    out.warnings.push_back({failure,
                            "check the webhook's pods, Service and caBundle; the next successful "
                            "call ends this warning"});
  }
  constexpr std::int64_t kSlowIterationMs = 250;
  // A long event loop iteration delays all requests.
  const std::int64_t longest_ms = server.longest_turn_ms;
  if (longest_ms < kSlowIterationMs) return;
  out.warnings.push_back(
      {fmt::format(
           "server {} blocked its event loop for {} ms within the last minute, delaying responses",
           server.served_by, longest_ms),
       "check the machine's load: the server needs up to one full CPU"});
}

// Only the server's node counts: other nodes can write their own annotations.
void add_moved_ports(Node node, Health& out) {
  const auto metadata = node.metadata();
  if (!wellknown::is_server_node(node)) return;
  const auto ports = api::parse_json(metadata.annotations()[wellknown::kForwardedPorts]);
  const auto targets = api::parse_json(metadata.annotations()[wellknown::kForwardedTargets]);
  if (!ports || !targets) return;
  for (const auto& [port, target] : targets->members()) {
    const std::string number = fmt::to_string((*ports)[port].as_int());
    out.moved_ports.push_back({cmdutil::one_line(std::string(port)),
                               metadata.labels()[wellknown::kForwardedFrom] + ":" + number,
                               cmdutil::one_line(target.as_string())});
  }
}

std::string count_text(std::size_t n, const char* what) {
  return fmt::format("{} {}{}", n, what, n == 1 ? "" : "s");
}

}  // namespace

std::vector<Health::Warning> machine_warnings(const cmdutil::ClusterStatus& server,
                                              const Value& nodes) {
  Health out;
  check_server(server, out);
  for (const Node node : api::corev1::NodeList(nodes).items()) {
    std::size_t next = out.warnings.size();
    check_node(node, out);
    add_reported_problems(node, out);
    if (const std::size_t limit = next + kMaxWarnings / 2; out.warnings.size() > limit) {
      out.warnings.resize(limit);
      out.warnings.back() = {"node " + node.name() + " reports more problems",
                             "skiff kubectl get node -o yaml " + cmdutil::shell_word(node.name())};
    }
    while (next < out.warnings.size()) out.warnings[next++].node = node.name();
  }
  for (Health::Warning& warning : out.warnings) {
    warning.what = cmdutil::one_line(std::move(warning.what));
    warning.advice = cmdutil::one_line(std::move(warning.advice));
  }
  return std::move(out.warnings);
}

std::string with_cluster_flags(std::string advice, const std::string& flags) {
  if (flags.empty()) return advice;
  const std::size_t quoted =
      advice.find('\'');  // what follows may be data that looks like a command
  for (const std::string_view command : {"skiff kubectl ", "skiff why ", "skiff image load "}) {
    const std::size_t at = advice.find(command);
    if (at < quoted) return advice.insert(at + command.size(), flags + " ");
  }
  return advice;
}

Health cluster_health(const cmdutil::ClusterStatus& server, const Value& nodes,
                      const Workloads& workloads, const std::vector<Measurement>& measurements,
                      const std::vector<WorkloadProblem>& traffic) {
  const auto pods = api::corev1::PodList(workloads.pods).items();
  Health out;
  out.warnings = machine_warnings(server, nodes);
  for (const Measurement& measured : measurements) {
    if (measured.outcome == Measurement::Outcome::failed) {
      out.warnings.push_back({measured.what, measured.advice});
    } else if (measured.outcome != Measurement::Outcome::passed) {
      out.unmeasured.push_back(measured);
    }
  }
  std::size_t ready = 0;
  for (const Node node : api::corev1::NodeList(nodes).items()) {
    ready += api::is_ready(node) ? 1U : 0U;
    add_moved_ports(node, out);
  }
  out.nodes = fmt::format("{}, {} ready",
                          count_text(api::corev1::NodeList(nodes).items().size(), "node"), ready);
  std::map<std::string, std::size_t> phases;
  for (const auto pod : pods) {
    ++phases[cmdutil::one_line(lower(pod.status().phase()))];
  }
  for (WorkloadProblem& problem : diagnose(workloads, nodes)) {
    out.warnings.push_back({std::move(problem.what), std::move(problem.advice)});
  }
  for (const WorkloadProblem& problem : traffic)
    out.warnings.push_back({problem.what, problem.advice});
  for (const std::string& message : workloads.unreadable) {
    out.warnings.push_back({cmdutil::one_line(message), "use credentials that can list them"});
  }
  out.pods = count_text(pods.size(), "pod");
  const char* separator = ": ";
  for (const auto& [phase, count] : phases) {
    out.pods += fmt::format("{}{} {}", std::exchange(separator, ", "), count, phase);
  }
  if (out.warnings.size() > kMaxWarnings) {
    const std::size_t more = out.warnings.size() - kMaxWarnings + 1;
    out.warnings.resize(kMaxWarnings - 1);
    out.warnings.push_back({fmt::format("and {} more", more), "skiff kubectl get pods -A"});
  }
  return out;
}

}  // namespace skiff::diagnostics
