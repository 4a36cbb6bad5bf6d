// Picker chains, which load-balance over a pool of a given size. Services share them, so Service
// changes only update map elements. Per-Service chains would make every change slower, because the
// kernel walks all reachable chains whenever a rule or verdict is added.
#include <fmt/format.h>

#include "nftables/fragments.hpp"
#include "nftables/ruleset.hpp"

namespace skiff::proxy {
namespace {

// The endpoint of that pool and number.
Rule& map_to_endpoint(Rule& rule) { return rule.map("endpoints", kPool, kTarget); }

Rule& dnat(Rule& rule, const IpHeader& ip) {
  return rule.dnat(ip.family, kTarget, ip.behind(kTarget));
}

// Rules cannot share registers, so each repeats the frontend lookup.
Rule look_up(const IpHeader& ip, FrontendKind front) {
  Rule rule;
  look_up_frontend(rule, ip, front);
  return rule.comment(fmt::format("meta mark stands for the pool in @{}", name_of(front)));
}

Rule draw(const IpHeader& ip, FrontendKind front, std::uint32_t count) {
  return look_up(ip, front).random(count, kCount);
}

// kSticky.. = the pool and target in `map`. The placeholders are as in look_up_frontend().
Rule& map_to_member(Rule& rule, const IpHeader& ip, std::string_view map, Reg key) {
  return rule.payload(Base::network, ip.destination, ip.size, kTarget)
      .payload(Base::transport, kDestinationPort, 2, ip.behind(kTarget))
      .map(map, key, kSticky)
      .bitwise(kPool, kSticky, word(~0U), word(0));
}

// kKey.. = pool and client, which the map `affinity` knows.
Rule& load_client(Rule& rule, const IpHeader& ip) {
  return rule.bitwise(kPool, kKey, word(~0U), word(0))
      .payload(Base::network, ip.source, ip.size, Reg{1});
}

void add_affinity(std::vector<Rule>& rules, const IpHeader& ip, FrontendKind front,
                  const PoolShape& shape) {
  const std::uint64_t timeout = std::uint64_t{shape.affinity_seconds} * 1000;
  // The client's last endpoint, as long as the pool still has it.
  Rule again = look_up(ip, front);
  map_to_member(load_client(again, ip), ip, "affinity", kKey)
      .in_set("sticky", kSticky)
      .change_set(Rule::SetOp::update, "affinity", kKey, kSticky, timeout);
  rules.push_back(dnat(again, ip));
  // An update does not replace an existing element's value, so delete it first. If the map is full,
  // the next rule serves the client without affinity.
  Rule remember = draw(ip, front, shape.count);
  map_to_member(load_client(remember, ip), ip, "sticky-endpoints", kPool)
      .change_set(Rule::SetOp::remove, "affinity", kKey, kSticky, 0)
      .change_set(Rule::SetOp::update, "affinity", kKey, kSticky, timeout);
  rules.push_back(dnat(remember, ip));
}

}  // namespace

std::string_view name_of(FrontendKind front) {
  switch (front) {
    case FrontendKind::service_ips:
      return "service-ips";
    case FrontendKind::node_ports:
      return "node-ports";
    case FrontendKind::local_ips:
      return "local-ips";
    case FrontendKind::local_node_ports:
      return "local-node-ports";
  }
  return "";
}

bool by_node_port(FrontendKind front) {
  return front == FrontendKind::node_ports || front == FrontendKind::local_node_ports;
}

std::string picker_map(FrontendKind front) { return fmt::format("pick-{}", name_of(front)); }

std::string picker_name(FrontendKind front, const PoolShape& shape) {
  return shape.affinity_seconds == 0
             ? fmt::format("{}/{}", name_of(front), shape.count)
             : fmt::format("{}/{}/{}s", name_of(front), shape.count, shape.affinity_seconds);
}

RulesPtr Pickers::get(FrontendKind front, const PoolShape& shape) {
  auto& cached = cache_[picker_name(front, shape)];
  if (cached) return cached;
  std::vector<Rule> rules;
  if (shape.affinity_seconds != 0) add_affinity(rules, ip_, front, shape);
  Rule drawn = draw(ip_, front, shape.count);
  rules.push_back(dnat(map_to_endpoint(drawn), ip_));
  // The pool may shrink between lookups. Fall back to index 0, which every nonempty pool has.
  Rule first = look_up(ip_, front);
  first.random(1, kCount);
  map_to_endpoint(first);
  rules.push_back(dnat(first, ip_));
  cached = std::make_shared<const std::vector<Rule>>(std::move(rules));
  return cached;
}

}  // namespace skiff::proxy
