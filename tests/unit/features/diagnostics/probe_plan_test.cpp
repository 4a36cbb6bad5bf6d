#include "probe_plan.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/api/codec.hpp"

namespace skiff::diagnostics::probe_plan_test {
namespace {

using Target = ProbePlan::Target;

netlink::IpAddress ip(const char* text) { return netlink::IpAddress::parse(text).value(); }

TestedNode tested_node(const char* name, const char* pod) {
  agent::TestPodInfo info;
  info.addresses = {ip(pod)};
  info.dns_servers = {ip("10.43.0.10"), ip("fd00:43::a")};
  info.has_service_proxy = true;
  return {name, false, {}, false, info, info};
}

std::vector<std::string> probed(const std::vector<TestedNode>& nodes, Target target) {
  const ApiAddresses api{{ip("10.43.0.1"), 443}, {{ip("192.0.2.1"), 6443}}};
  std::vector<std::string> names;
  const ProbePlan plan = target == Target::remote_pods ? plan_remote_probes(nodes[0], nodes)
                                                       : plan_own_probes(nodes[0], api);
  for (const auto& subject : plan.subjects) {
    if (subject.target == target && (names.empty() || names.back() != subject.name)) {
      names.push_back(subject.name);
    }
  }
  return names;
}

using Names = std::vector<std::string>;

TEST_CASE("a test pod probes only what its node is set up for") {
  std::vector nodes{tested_node("a", "10.42.0.2")};
  CHECK(probed(nodes, Target::api_server) == Names{"10.43.0.1:443"});
  CHECK(probed(nodes, Target::dns) == Names{"10.43.0.10:53"});
  nodes[0].first_pod->has_service_proxy = false;
  nodes[0].first_pod->dns_servers.clear();
  CHECK(probed(nodes, Target::api_server) == Names{"192.0.2.1:6443"});
  CHECK(probed(nodes, Target::dns).empty());
  nodes[0].first_pod->addresses.clear();
  CHECK(probed(nodes, Target::api_server).empty());
}

TEST_CASE("a node behind NAT reaches other pods only through WireGuard") {
  std::vector nodes{tested_node("a", "10.42.0.2"), tested_node("b", "10.42.1.2"),
                    tested_node("c", "10.42.2.2")};
  CHECK(probed(nodes, Target::remote_pods) == Names{"node b", "node c"});
  nodes[2].second_pod->behind_nat = true;
  CHECK(probed(nodes, Target::remote_pods) == Names{"node b"});
  nodes[0].first_pod->behind_nat = true;
  CHECK(probed(nodes, Target::remote_pods).empty());
  for (TestedNode& node : nodes) node.uses_wireguard = true;
  CHECK(probed(nodes, Target::remote_pods) == Names{"node b"});
}

TEST_CASE("ports beyond the limit of probes are reported as untested") {
  std::vector nodes{tested_node("a", "10.42.0.2")};
  nodes[0].first_pod->host_addresses = {ip("192.0.2.1")};
  nodes[0].ingress_ports.assign(agent::kMaxProbes, {80, false, true, ""});
  const ProbePlan plan = plan_own_probes(nodes[0], {{ip("10.43.0.1"), 443}, {}});
  CHECK(agent::ProbeRequest::parse(api::record_json(plan.request)).has_value());
  REQUIRE(plan.skipped.size() == 1);
  CHECK(plan.skipped[0].outcome == Measurement::Outcome::unknown);
}

TEST_CASE("a node cannot choose the URL to which its probes are sent") {
  agent::TestPodInfo info;
  info.id = "0a-1b";
  CHECK(api::decode_record<agent::TestPodInfo>(api::encode_record(info)).has_value());
  info.id = "../../../namespaces/default";
  CHECK_FALSE(api::decode_record<agent::TestPodInfo>(api::encode_record(info)).has_value());
}

}  // namespace
}  // namespace skiff::diagnostics::probe_plan_test
