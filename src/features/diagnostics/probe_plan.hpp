// What a node's test pod probes, and what the results mean. Pure.
#pragma once

#include <optional>
#include <span>

#include "skiff/features/diagnostics/measurement.hpp"
#include "skiff/features/ingress/proxy_ports.hpp"
#include "skiff/program/agent/test_pods.hpp"

namespace skiff::diagnostics {

struct TestedNode {
  std::string name;
  bool uses_wireguard = false;
  std::vector<ingress::ProxyPort> ingress_ports;
  bool has_external_ip = false;  // at which other nodes should reach it, even behind NAT
  // Each is absent if it failed to start.
  std::optional<agent::TestPodInfo> first_pod, second_pod;
  bool in_local_cluster = false;
};

struct ApiAddress {
  netlink::IpAddress address;
  std::uint16_t port = 0;
};

// The Service default/kubernetes and its endpoints.
struct ApiAddresses {
  ApiAddress service;
  std::vector<ApiAddress> endpoints;
};

struct ProbePlan {
  enum class Target : std::uint8_t {
    local_pods,
    remote_pods,
    services,
    api_server,
    dns,
    upstream_dns,
    outside,
    ingress
  };
  struct Subject {
    Target target;
    std::string name;  // "node b", "10.43.0.10:53"
  };
  agent::ProbeRequest request;
  std::vector<Subject> subjects;  // one for each probe
  std::vector<Measurement> skipped;
};

// The probes that a node's first pod runs. `node` has that pod.
ProbePlan plan_own_probes(const TestedNode& node, const ApiAddresses& api);
// The probes of other nodes' pods, which its second pod runs. `node` has both pods, and is an
// element of `group`.
ProbePlan plan_remote_probes(const TestedNode& node, std::span<const TestedNode> group);

// One measurement for each target of the plan. `results` has an element for each probe.
std::vector<Measurement> summarize_probes(const TestedNode& tested, const ProbePlan& plan,
                                          std::span<const agent::ProbeResult> results);

}  // namespace skiff::diagnostics
