#include "node/node_ipam_plan.hpp"

#include <catch2/catch_test_macros.hpp>
#include <set>
#include <sstream>

#include "skiff/api/codec.hpp"

namespace node_ipam_plan_test {

using namespace skiff;
using namespace skiff::controllers;

namespace {

// "name[=range][+pod address]...", oldest first; "-" for a node that is gone.
std::vector<NodeWithPodIps> nodes_of(const std::string& text) {
  std::vector<NodeWithPodIps> out;
  std::istringstream words(text);
  int minute = 10;
  for (std::string word; words >> word; ++minute) {
    std::istringstream parts(word);
    std::string name;
    std::getline(parts, name, '+');
    Value doc = Value::object();
    if (const auto equals = name.find('='); equals != std::string::npos) {
      Value spec = Value::object({{"podCIDR", Value(name.substr(equals + 1))}});
      spec.set("podCIDRs", Value::array({Value(name.substr(equals + 1))}));
      doc.set("spec", std::move(spec));
      name.resize(equals);
    }
    Value metadata = Value::object({{"name", Value(name)}});
    metadata.set("uid", "uid-" + name);
    metadata.set("creationTimestamp", "2025-01-01T00:" + std::to_string(minute) + ":00Z");
    doc.set("metadata", std::move(metadata));
    NodeWithPodIps node{
        Ptr<corev1::Node>(name == "-" ? nullptr : api::Object::make(std::move(doc))), {}};
    for (std::string ip; std::getline(parts, ip, '+');) node.pod_ips.push_back(ip);
    out.push_back(std::move(node));
  }
  return out;
}

// Returns the allocations when all these nodes appear at once, and any conflicting CIDRs.
std::string plan(const Cidr& cluster, const std::vector<NodeWithPodIps>& nodes,
                 std::uint32_t next) {
  CidrAllocator allocator(cluster, 24);
  std::vector<NodeWithPodIps> pending;
  std::set<std::uint32_t> orphaned;
  std::string conflicts;
  for (const NodeWithPodIps& n : nodes) {
    if (!n.node) {
      for (const std::string& ip : n.pod_ips) orphaned.insert(allocator.number_of(ip).value());
      continue;
    }
    if (const auto both = allocator.set(n.node)) {
      conflicts += both->second->name() + "~" + both->first->name() + " ";
    }
    if (n.node->spec().pod_cidrs().empty()) pending.push_back(n);
  }
  const CidrPlan plan = allocator.assign_cidrs(
      pending, next, [&](std::uint32_t number) { return orphaned.contains(number); });
  std::string out;
  for (const auto& [node, range] : plan.assignments)
    out += node->name() + "=" + range.to_string() + " ";
  for (const auto& node : plan.unassigned) out += node->name() + "=none ";
  return out + conflicts + std::to_string(plan.next);
}

}  // namespace

TEST_CASE("pod CIDRs are allocated to nodes") {
  struct Row {
    const char* nodes;
    std::uint32_t next;
    const char* want;
  };
  const Row rows[] = {
      {"", 0, "0"},
      {"a", 0, "a=10.42.0.0/24 1"},
      {"b a c", 0, "b=10.42.0.0/24 a=10.42.1.0/24 c=10.42.2.0/24 3"},
      // Existing allocations are kept, including those of newer nodes.
      {"a b=10.42.0.0/24", 0, "a=10.42.1.0/24 2"},
      {"a=10.42.1.0/24 b c", 0, "b=10.42.0.0/24 c=10.42.2.0/24 3"},
      // CIDRs of other sizes occupy all subnets that they overlap; those outside occupy none.
      {"a=10.42.0.0/23 b=10.42.2.128/25 c", 0, "c=10.42.3.0/24 0"},
      {"a=10.0.0.0/8 b", 0, "b=none 0"},
      {"a=192.0.2.0/24 b=fd00::/64 c", 0, "c=10.42.0.0/24 1"},
      // The search wraps around.
      {"a=10.42.0.0/24 b=10.42.2.0/24 c", 2, "c=10.42.3.0/24 0"},
      {"a=10.42.0.0/24 b=10.42.2.0/24 c d", 3, "c=10.42.3.0/24 d=10.42.1.0/24 2"},
      // The cluster CIDR is exhausted.
      {"a=10.42.0.0/24 b=10.42.1.0/24 c=10.42.2.0/24 d e f", 0, "d=10.42.3.0/24 e=none f=none 0"},
      // A node whose pods have addresses gets their CIDR before other nodes are served.
      {"a b+10.42.0.7", 0, "b=10.42.0.0/24 a=10.42.1.0/24 2"},
      {"a+10.42.2.9+10.42.2.10 b", 0, "a=10.42.2.0/24 b=10.42.0.0/24 1"},
      {"a=10.42.0.0/24 b+10.42.0.7", 0, "b=10.42.1.0/24 2"},
      {"a+192.0.2.1+fd00::1+10.42.3.1", 0, "a=10.42.3.0/24 0"},
      {"a+10.42.0.7 b+10.42.0.8", 0, "a=10.42.0.0/24 b=10.42.1.0/24 2"},
      // Pods outlive their Node, for a while: their range is kept for it should it come back.
      {"-+10.42.0.7 a", 0, "a=10.42.1.0/24 2"},
      {"-+10.42.0.7 a b+10.42.0.7", 0, "b=10.42.0.0/24 a=10.42.1.0/24 2"},
      {"a=10.42.0.0/24 -+10.42.0.7 b", 0, "b=10.42.1.0/24 2"},
      // Two nodes have the same CIDR: the conflict is reported on the newer one.
      {"a=10.42.0.0/24 b=10.42.0.0/24 c", 0, "c=10.42.1.0/24 b~a 2"},
  };
  for (const Row& row : rows) {
    INFO(row.nodes << " from " << row.next);
    const auto cluster = Cidr::parse("10.42.0.0/22");
    REQUIRE(cluster.has_value());
    CHECK(plan(*cluster, nodes_of(row.nodes), row.next) == row.want);
  }
}

TEST_CASE("a small cluster CIDR is one node's range") {
  const auto assigned = [](const char* cluster, const char* nodes) {
    return plan(*Cidr::parse(cluster), nodes_of(nodes), 0);
  };
  CHECK(assigned("10.42.0.128/25", "a b") == "a=10.42.0.128/25 b=none 0");
  CHECK(assigned("10.42.7.9/24", "a b") == "a=10.42.7.0/24 b=none 0");
  CHECK(assigned("10.0.0.0/8", "a=10.255.255.0/24 b") == "b=10.0.0.0/24 1");
}

TEST_CASE("IPv6 ranges are divided likewise") {
  const auto assigned = [](const char* cluster, std::uint8_t length, const char* nodes) {
    CidrAllocator allocator(*Cidr::parse(cluster), length);
    std::string out;
    const auto list = nodes_of(nodes);
    for (const NodeWithPodIps& n : list) allocator.set(n.node);
    const std::vector<NodeWithPodIps> last = {list.back()};
    const auto plan = allocator.assign_cidrs(last, 0, [](std::uint32_t) { return false; });
    return plan.assignments.empty() ? "none" : plan.assignments.front().second.to_string();
  };
  CHECK(assigned("fd00:42::/56", 64, "a") == "fd00:42::/64");
  CHECK(assigned("fd00:42::/56", 64, "a=fd00:42::/64 b=10.42.0.0/24 c") == "fd00:42:0:1::/64");
  CHECK(assigned("fd00:42::/56", 64, "a+10.42.0.9+fd00:42:0:3::9") == "fd00:42:0:3::/64");
  CHECK(assigned("fd00::/8", 64, "a=fd00::/64 b") == "fd00:0:0:1::/64");
  CHECK(assigned("fd00:42::/112", 64, "a") == "fd00:42::/112");
}

TEST_CASE("a pod CIDR is released when its node is deleted") {
  CidrAllocator allocator(*Cidr::parse("10.42.0.0/23"), 24);
  const auto nodes = nodes_of("a=10.42.0.0/24 b=10.42.1.0/24 c");
  for (const NodeWithPodIps& n : nodes) CHECK(!allocator.set(n.node));
  const std::vector<NodeWithPodIps> last = {nodes[2]};
  const auto no_orphans = [](std::uint32_t) { return false; };
  CHECK(allocator.assign_cidrs(last, 0, no_orphans).unassigned.size() == 1);
  allocator.remove("b");
  const CidrPlan plan = allocator.assign_cidrs(last, 0, no_orphans);
  REQUIRE(plan.assignments.size() == 1);
  CHECK(plan.assignments.front().second.to_string() == "10.42.1.0/24");
  CHECK(allocator.assign_cidrs(nodes_of("d"), 0, no_orphans).unassigned.size() ==
        1);  // the range stays reserved for c
}

TEST_CASE("CIDR parsing and formatting") {
  for (const char* same : {"10.42.0.0/16", "0.0.0.0/0", "255.255.255.255/32", "10.0.0.128/25",
                           "fd00:42::/56", "::/0"}) {
    const auto range = Cidr::parse(same);
    INFO(same);
    REQUIRE(range.has_value());
    CHECK(range->to_string() == same);
  }
  CHECK(Cidr::parse("10.42.3.7")->to_string() == "10.42.3.7/32");
  CHECK(Cidr::parse("10.42.3.7/20")->to_string() == "10.42.0.0/20");
  for (const char* bad : {"", "ten", "10.42", "10.42.0.0/", "10.42.0.0/33", "10.42.0.256/24",
                          "10.42.0.0/24 ", "10.42.0.0/2x", "fd00::/129", "10..0.0/8"}) {
    INFO(bad);
    CHECK_FALSE(Cidr::parse(bad).has_value());
  }
}

}  // namespace node_ipam_plan_test
