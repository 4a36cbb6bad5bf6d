#include "probe_plan.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::diagnostics {
namespace {

using agent::ProbeResult;
using Target = ProbePlan::Target;

constexpr std::uint16_t kDnsPort = 53;

struct TargetText {
  const char* name;
  const char* advice;
  const char* node_check = "";
};

// In the order of Target.
constexpr TargetText kTargetTexts[] = {
    {"each other", "check that node's firewall and routing rules for forwarded traffic",
     "pod-network"},
    {"pods on other nodes",
     "check each node's --node-ip, and that firewalls and the network between the nodes pass pod "
     "traffic"},
    {"Services", "check that node's log, and its firewall and routing rules for the Service CIDR",
     "services"},
    {"the API server",
     "check that node's firewall, and that it reaches the addresses in skiff kubectl get "
     "endpointslice -n default kubernetes"},
    {"cluster DNS", "check that node's log, and its firewall rules for port 53", "dns"},
    {"the upstream nameserver",
     "check the nameservers in that node's resolv.conf or in the ConfigMap kube-system/kube-dns, "
     "and firewalls on the way to them; on an air-gapped node, set --resolv-conf /dev/null"},
    {"hosts outside the cluster",
     "the node itself reaches them, so check its rules for forwarding and masquerading"},
    {"the Ingress proxy", "check that node's log, and its firewall rules for that port",
     "ingress"}};
static_assert(std::size(kTargetTexts) == static_cast<std::size_t>(Target::ingress) + 1);

bool has_family(const agent::TestPodInfo& pod, const netlink::IpAddress& address) {
  return std::ranges::count(pod.addresses, address.v6, &netlink::IpAddress::v6) != 0;
}

// WireGuard connects two nodes if one of them can be reached.
bool is_separated_by_nat(const TestedNode& from, const TestedNode& to) {
  const bool wireguard = from.uses_wireguard && to.uses_wireguard;
  const bool from_nat = from.first_pod->behind_nat, to_nat = to.second_pod->behind_nat;
  return wireguard ? from_nat && to_nat : from_nat || to_nat;
}

class PlanBuilder {
 public:
  explicit PlanBuilder(const TestedNode& node) : node_(node), pod_(*node.first_pod) {}

  void add_node_services(const ApiAddresses& api) {
    plan_.request.ca_pem = pod_.ca_pem;
    plan_.request.dns_name = "kubernetes.default.svc." + pod_.cluster_domain;
    plan_.request.dns_answer = api.service.address;
    if (pod_.has_service_proxy) {
      add(Target::api_server,
          {agent::Probe::Kind::api_server, api.service.address, api.service.port});
    }
    // A retry through the Service would hide one unreachable server of several.
    if (!pod_.has_service_proxy || api.endpoints.size() > 1) {
      for (const ApiAddress& endpoint : api.endpoints) {
        add(Target::api_server, {agent::Probe::Kind::api_server, endpoint.address, endpoint.port});
      }
    }
    for (const netlink::IpAddress& server : pod_.dns_servers) {
      add(Target::dns, {agent::Probe::Kind::udp_dns, server, kDnsPort});
      add(Target::dns, {agent::Probe::Kind::tcp_dns, server, kDnsPort});
    }
  }

  void add_outside() {
    if (!pod_.outside || pod_.addresses.empty()) return;
    std::vector<std::string> untested;
    std::vector<std::string> upstream;
    for (const auto& server : pod_.outside->nameservers) upstream.push_back(server.to_string());
    if (upstream.empty()) untested.emplace_back("outside names");
    for (const netlink::IpAddress& server : pod_.dns_servers) {
      if (upstream.empty()) break;
      add(Target::upstream_dns, {agent::Probe::Kind::outside_dns, server, kDnsPort},
          join(upstream, ", ") + ", through cluster DNS");
    }
    const std::size_t before = plan_.subjects.size();
    for (const agent::Probe& probe : pod_.outside->probes) add(Target::outside, probe);
    if (plan_.subjects.size() == before) untested.emplace_back("outside hosts");
    if (untested.empty()) return;
    plan_.skipped.push_back(
        {Measurement::Outcome::skipped,
         fmt::format(
             "{} were not tested on node {}, for lack of a nameserver or gateway to test with",
             join(untested, " and "), node_.name)});
  }

  void add_local_pod() {
    if (!node_.second_pod) return;
    for (const netlink::IpAddress& address : node_.second_pod->addresses)
      add_echo(Target::local_pods, address, address.to_string());
    for (const netlink::IpAddress& address : node_.second_pod->service_addresses)
      add_echo(Target::services, address, "", node_.second_pod->service_port);
  }

  void add_remote_pods(std::span<const TestedNode> group) {
    bool separated = false;
    for (const TestedNode& peer : group) {
      if (!peer.second_pod || &peer == &node_) continue;
      if (is_separated_by_nat(node_, peer)) {
        separated = true;
        continue;
      }
      for (const netlink::IpAddress& address : peer.second_pod->addresses)
        add_echo(Target::remote_pods, address, "node " + peer.name);
    }
    if (!separated || !pod_.behind_nat) return;
    plan_.skipped.push_back(
        {Measurement::Outcome::skipped,
         "node " + node_.name + " is behind NAT, so its pods are not connected to those of other " +
             (node_.uses_wireguard ? "such nodes" : "nodes without --pod-network wireguard")});
  }

  void add_ingress_ports() {
    for (const ingress::ProxyPort& port : node_.ingress_ports) {
      if (!port.error.empty()) continue;  // the node reports that itself
      for (const netlink::IpAddress& address : pod_.host_addresses) {
        add(Target::ingress,
            {port.tls ? agent::Probe::Kind::tls : agent::Probe::Kind::http, address, port.number});
      }
    }
  }

  ProbePlan finish() && {
    if (truncated_) {
      plan_.skipped.push_back({Measurement::Outcome::unknown,
                               "node " + node_.name + " has too many ports to test them all"});
    }
    return std::move(plan_);
  }

 private:
  void add_echo(Target target, const netlink::IpAddress& address, const std::string& name,
                std::uint16_t port = agent::kEchoPort) {
    add(target, {agent::Probe::Kind::tcp_echo, address, port}, name);
    add(target, {agent::Probe::Kind::udp_echo, address, port}, name);
  }

  void add(Target target, const agent::Probe& probe, std::string name = "") {
    if (!has_family(pod_, probe.address)) return;
    truncated_ = plan_.request.probes.size() == agent::kMaxProbes;
    if (truncated_) return;
    if (name.empty()) name = join_host_port(probe.address.to_string(), probe.port);
    plan_.request.probes.push_back(probe);
    plan_.subjects.push_back({target, std::move(name)});
  }

  const TestedNode& node_;
  const agent::TestPodInfo& pod_;
  ProbePlan plan_;
  bool truncated_ = false;
};

// The failed probes of one target.
struct ProbeFailures {
  std::vector<std::string> subjects;
  std::string first_error;
  bool only_large_packets = true;
  bool from_host = false;
};

}  // namespace

ProbePlan plan_own_probes(const TestedNode& node, const ApiAddresses& api) {
  PlanBuilder builder(node);
  builder.add_node_services(api);
  builder.add_local_pod();
  builder.add_outside();
  builder.add_ingress_ports();
  return std::move(builder).finish();
}

ProbePlan plan_remote_probes(const TestedNode& node, std::span<const TestedNode> group) {
  PlanBuilder builder(node);
  builder.add_remote_pods(group);
  return std::move(builder).finish();
}

std::vector<Measurement> summarize_probes(const TestedNode& tested, const ProbePlan& plan,
                                          std::span<const ProbeResult> results) {
  const std::string& node = tested.name;
  std::vector<Measurement> out;
  std::map<Target, ProbeFailures> targets;
  for (std::size_t i = 0; i < results.size(); ++i) {
    const auto& [target, name] = plan.subjects[i];
    const bool refused = results[i].outcome == ProbeResult::Outcome::refused;
    if (refused && tested.in_local_cluster) {  // its host is offline
      out = {{Measurement::Outcome::skipped, "outside names do not resolve on node " + node +
                                                 ": its host has no nameserver for them"}};
      continue;
    }
    ProbeFailures& failures = targets[target];
    if (results[i].outcome == ProbeResult::Outcome::passed) continue;
    if (failures.subjects.empty()) {
      const agent::Probe& probe = plan.request.probes[i];
      const bool udp = probe.kind == agent::Probe::Kind::udp_echo ||
                       probe.kind == agent::Probe::Kind::udp_dns ||
                       probe.kind == agent::Probe::Kind::outside_dns;
      failures.first_error = fmt::format("{}{}: {}", udp ? "UDP" : "TCP",
                                         probe.address.v6 ? " over IPv6" : "", results[i].error);
    }
    if (std::ranges::count(failures.subjects, name) == 0) failures.subjects.push_back(name);
    if (refused || results[i].outcome == ProbeResult::Outcome::failed)
      failures.only_large_packets = false;
    failures.from_host = results[i].outcome == ProbeResult::Outcome::only_from_pods;
  }
  if (targets.contains(Target::dns) && !targets[Target::dns].subjects.empty())
    targets.erase(Target::upstream_dns);  // it was not asked
  for (const auto& [target, failures] : targets) {
    const TargetText text = kTargetTexts[static_cast<std::size_t>(target)];
    if (failures.subjects.empty()) {
      out.push_back({Measurement::Outcome::passed,
                     fmt::format("pods on node {} reach {}", node, text.name), "",
                     text.node_check});
      continue;
    }
    if (failures.from_host) {
      out.push_back({Measurement::Outcome::failed,
                     fmt::format("node {} itself cannot reach {} ({}): {}", node,
                                 target == Target::local_pods ? "its pods" : text.name,
                                 join(failures.subjects, ", "), failures.first_error),
                     "check firewalls and routing rules for traffic from that node to the pod "
                     "and Service CIDRs; probes, Ingresses and pods with hostNetwork need it",
                     text.node_check});
      continue;
    }
    const bool mtu = failures.only_large_packets;
    out.push_back(
        {Measurement::Outcome::failed,
         fmt::format("pods on node {} cannot {} {} ({}): {}", node,
                     mtu ? "exchange full-size packets with" : "reach", text.name,
                     join(failures.subjects, ", "), failures.first_error),
         mtu ? "a link on the path has a smaller MTU than the pods, and its ICMP errors "
               "are lost; lower the MTU on the nodes, or let ICMP pass"
             : fmt::format("{}; see docs/guides/networking.md#host-firewalls", text.advice),
         text.node_check});
  }
  return out;
}

}  // namespace skiff::diagnostics
