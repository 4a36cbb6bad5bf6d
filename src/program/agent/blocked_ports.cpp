#include "skiff/program/agent/blocked_ports.hpp"

#include "skiff/api/views/core.hpp"
#include "skiff/api/wellknown/virtual_node.hpp"
#include "skiff/lib/linux/firewall_ports.hpp"
#include "skiff/program/agent/addresses.hpp"

namespace skiff::agent {
namespace {

std::vector<firewall::Port> ports_for_nodes(const daemon::ServerOptions& options) {
  constexpr std::uint16_t kWireGuardPort = 51820;
  std::vector<firewall::Port> ports;
  if (!options.agent) ports.push_back({static_cast<std::uint16_t>(options.https_port), false});
  if (!options.disabled("kubelet")) {
    ports.push_back({static_cast<std::uint16_t>(options.kubelet_port), false});
  }
  if (options.pod_network == "wireguard") ports.push_back({kWireGuardPort, true});
  return ports;
}

// The first internal IP of each other node, up to a fixed number.
std::vector<netlink::IpAddress> other_node_ips(client::TypedInformer<api::corev1::Node> nodes,
                                               const std::string& own_name) {
  constexpr std::size_t kMaxNodes = 16;
  std::vector<netlink::IpAddress> out;
  for (const auto node : nodes.all()) {
    if (out.size() == kMaxNodes) break;
    if (node->name() == own_name || wellknown::is_virtual(node->json())) continue;
    for (const auto entry : node->status().addresses()) {
      const auto address = netlink::IpAddress::parse(entry.address());
      if (entry.type() != "InternalIP" || !address) continue;
      out.push_back(*address);
      break;
    }
  }
  return out;
}

}  // namespace

sys::Finding check_blocked_ports(const daemon::ServerOptions& options) {
  // The host's own address stands for the others in its subnet.
  const auto address =
      netlink::IpAddress::parse(options.node_ip.empty() ? host_address("skiff0") : options.node_ip);
  firewall::NodeTraffic traffic{{}, ports_for_nodes(options), true};
  if (address) traffic.sources.push_back(*address);
  const auto report = firewall::inspect_ports(traffic);
  if (!report || report->problem.empty()) return {"ports", true, "", ""};
  return {"ports", false, report->problem,
          "for a cluster of several nodes, run: " + report->command};
}

Task<void> watch_blocked_ports(Env env, const daemon::ServerOptions* options,
                               client::TypedInformer<api::corev1::Node> nodes,
                               std::shared_ptr<NodeProblems::Problem> out) {
  constexpr Duration kPeriod = 10s, kPausePerRule = 5ms;
  for (;;) {
    const firewall::NodeTraffic traffic{other_node_ips(nodes, options->node_name),
                                        ports_for_nodes(*options), false};
    Result<firewall::Report> report = firewall::Report();
    if (!traffic.sources.empty())
      report = co_await env.blocking->run([traffic] { return firewall::inspect_ports(traffic); });
    Duration pause = kPeriod;
    if (report) {
      if (!report->problem.empty() && report->problem != out->what) {
        log::warn("agent", report->problem, {{"run", report->command}});
      }
      *out = {report->problem, "on that node, run: " + report->command};
      pause += kPausePerRule * static_cast<std::int64_t>(report->rules);
    } else {
      log::debug("agent", "failed to inspect the host firewall", {{"error", report.error()}});
    }
    co_await env.clock->sleep_for(pause);
  }
}

}  // namespace skiff::agent
