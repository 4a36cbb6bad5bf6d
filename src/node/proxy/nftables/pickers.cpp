// Picker chains, which load-balance over a pool of a given size. Services share them, so Service
// changes only update map elements. Per-Service chains would make every change slower, because the
// kernel walks all reachable chains whenever a rule or verdict is added.
#include <fmt/format.h>

#include "nftables/fragments.hpp"
#include "nftables/ruleset.hpp"

namespace skiff::proxy {
namespace {

// Rules cannot share registers, so each repeats the frontend lookup. `nft -f` accepts the
// translation of a port only in a rule that matches one protocol.
Rule look_up(const IpHeader& ip, FrontendKind frontend, Protocol protocol) {
  Rule rule;
  rule.meta(Meta::l4proto, kScratch)
      .compare(Compare::eq, kScratch, netlink::Bytes{static_cast<std::uint8_t>(protocol)});
  look_up_frontend(rule, ip, frontend);
  return rule.comment(
      fmt::format("meta mark stands for the pool in @{} and a random index", name_of(frontend)));
}

// kPoolIndex.. = the pool and a random index. `nft -f` has no key type that matches a random
// number, so it is copied behind placeholders, from one register earlier; see look_up_frontend().
Rule pick_random_index(Rule rule, std::uint32_t count) {
  return rule.random(count, kCount)
      .meta(Meta::mark, kSticky)
      .bitwise(kFrontend, kAffinity, netlink::Bytes(12, 0xff), netlink::Bytes(12, 0));
}

// kSticky.. = the pool and target in `map`. The placeholders are as in look_up_frontend().
Rule& map_to_member(Rule& rule, const IpHeader& ip, std::string_view map, Reg key) {
  return rule.payload(Base::transport, kDestinationPort, 2, kStickyPort)
      .payload(Base::network, ip.destination, ip.size, kStickyAddress)
      .map(map, key, kSticky)
      .bitwise(kPool, kSticky, word(~0U), word(0));
}

// kKey.. = pool and client, the key of the map `affinity`.
Rule& load_client(Rule& rule, const IpHeader& ip) {
  return rule.bitwise(kPool, kKey, word(~0U), word(0))
      .payload(Base::network, ip.source, ip.size, Reg{1});
}

// A rule that has found an endpoint, and the registers that hold it.
struct Choice {
  Rule rule;
  Reg address, port;
};

void add_affinity(std::vector<Choice>& choices, const IpHeader& ip, const Rule& found,
                  const PoolShape& shape) {
  const std::uint64_t timeout = std::uint64_t{shape.affinity_seconds} * 1000;
  // The client's last endpoint, as long as the pool still has it.
  Rule reuse = found;
  map_to_member(load_client(reuse, ip), ip, "affinity", kKey)
      .in_set("sticky", kSticky)
      .change_set(Rule::SetOp::update, "affinity", kKey, kSticky, timeout);
  choices.push_back({std::move(reuse), kStickyAddress, kStickyPort});
  // An update does not replace an existing element's value, so delete it first. If the map is full,
  // the next rule serves the client without affinity.
  Rule remember = pick_random_index(found, shape.count);
  map_to_member(load_client(remember, ip), ip, "sticky-endpoints", kPoolIndex)
      .change_set(Rule::SetOp::remove, "affinity", kKey, kSticky, 0)
      .change_set(Rule::SetOp::update, "affinity", kKey, kSticky, timeout);
  choices.push_back({std::move(remember), kStickyAddress, kStickyPort});
}

std::vector<Choice> choose_endpoint(const IpHeader& ip, const Rule& found, const PoolShape& shape) {
  std::vector<Choice> choices;
  if (shape.affinity_seconds != 0) add_affinity(choices, ip, found, shape);
  choices.push_back({pick_random_index(found, shape.count).map("endpoints", kPoolIndex, kTarget),
                     kTarget, ip.register_after(kTarget)});
  return choices;
}

}  // namespace

std::string_view name_of(FrontendKind frontend) {
  constexpr std::string_view kNames[] = {"service-ips", "node-ports", "local-ips",
                                         "local-node-ports"};
  return kNames[static_cast<std::size_t>(frontend)];
}

bool by_node_port(FrontendKind frontend) {
  return frontend == FrontendKind::node_ports || frontend == FrontendKind::local_node_ports;
}

std::string picker_map(FrontendKind frontend) { return fmt::format("pick-{}", name_of(frontend)); }

std::string picker_name(FrontendKind frontend, const PoolShape& shape) {
  return shape.affinity_seconds == 0
             ? fmt::format("{}/{}", name_of(frontend), shape.count)
             : fmt::format("{}/{}/{}s", name_of(frontend), shape.count, shape.affinity_seconds);
}

RulesPtr Pickers::get(FrontendKind frontend, const PoolShape& shape) {
  const std::string name = picker_name(frontend, shape);
  if (const auto cached = cache_.find(name); cached != cache_.end()) return cached->second.rules;
  std::erase_if(cache_, [](const auto& entry) { return entry.second.rules.use_count() == 1; });
  std::vector<Rule> rules;
  for (const Protocol protocol : {Protocol::tcp, Protocol::udp, Protocol::sctp}) {
    const Rule found = look_up(ip_, frontend, protocol);
    Rule without_port = found;
    without_port.bitwise(kFlags, kScratch, flags_word(0xffff, 0), word(0))
        .compare_u32(Compare::eq, kScratch, 0);
    for (Choice& c : choose_endpoint(ip_, without_port, shape))
      rules.push_back(c.rule.dnat(ip_.family, c.address, c.port));
    for (Choice& c : choose_endpoint(ip_, found, shape))
      rules.push_back(load_target_port(c.rule, ip_, frontend).dnat(ip_.family, c.address, kFlags));
  }
  const auto shared = std::make_shared<const std::vector<Rule>>(std::move(rules));
  cache_[name] = {shape, shared};
  return shared;
}

Items Pickers::reusable() const {
  constexpr std::uint32_t kMaxCount = 128;  // each kept chain slows down the addition of elements
  Items out;
  for (const auto& [name, picker] : cache_) {
    if (picker.shape.count <= kMaxCount && picker.shape.affinity_seconds == 0)
      out.chains.emplace_hint(out.chains.end(), name, picker.rules);
  }
  return out;
}

}  // namespace skiff::proxy
