#include "policy_table.hpp"

#include <fmt/format.h>
#include <netinet/in.h>

namespace skiff::network {

using api::NamespacedName;
using api::Value;
using nft::Base;
using nft::Compare;
using nft::Reg;
using nft::Rule;
using nft::Slot;

namespace {

constexpr std::uint32_t kDestinationPort = 2;  // in those of TCP, UDP and SCTP

netlink::Bytes mark(std::uint32_t v) {
  netlink::Bytes bytes;
  nft::append_mark(bytes, v);
  return bytes;
}

const nft::Verdict kPass{nft::Verdict::Type::ret, ""};

void match_protocol(Rule& rule, std::uint8_t protocol) {
  rule.meta(nft::Meta::l4proto, Reg{0}).compare(Compare::eq, Reg{0}, netlink::Bytes{protocol});
}

netlink::Bytes port_bytes(std::uint16_t port) {
  return {static_cast<std::uint8_t>(port >> 8U), static_cast<std::uint8_t>(port)};
}

// A name for the chain of pods that these policies select.
std::string chain_name(std::string_view direction, const std::string& ns,
                       const std::vector<std::string>& policies) {
  std::uint64_t hash = 0xcbf29ce484222325;  // FNV-1a
  for (const std::string& name : policies) {
    for (const char c : name + "/") {
      hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001b3;
    }
  }
  return fmt::format("{}/{}/{:016x}", direction, ns, hash);
}

}  // namespace

namespace {

// Without these a pod that may send nothing would not even find its gateway (RFC 4861).
void let_neighbours_speak(nft::Batch& batch) {
  constexpr std::uint8_t kFirst = 133, kLast = 137;
  Rule rule;
  match_protocol(rule, IPPROTO_ICMPV6);
  rule.payload(Base::transport, 0, 1, Reg{0})
      .compare(Compare::gte, Reg{0}, netlink::Bytes{kFirst})
      .compare(Compare::lte, Reg{0}, netlink::Bytes{kLast})
      .verdict(kPass)
      .comment("neighbour discovery");
  batch.add_rule("input", rule);
}

}  // namespace

void write_policy_skeleton(nft::Batch& batch, const nft::IpHeader& ip) {
  using nft::Part;
  batch.add_table();
  batch.delete_table();
  batch.add_table();
  batch.add_set({.name = "egress", .key = {ip.part}, .verdicts = true});
  batch.add_set({.name = "ingress", .key = {ip.part}, .verdicts = true});
  batch.add_set({.name = "selves", .key = {ip.part, ip.part}});
  batch.add_set({.name = "peers", .key = {Part::mark, ip.part}});
  batch.add_set({.name = "named", .key = {Part::mark, ip.part, Part::protocol, Part::port}});
  // What the node itself sends passes neither hook: probes always reach their pods.
  for (const auto& [name, hook] :
       {std::pair{"forward", nft::Hook::forward}, std::pair{"input", nft::Hook::input}}) {
    batch.add_chain(name, nft::BaseChain{"filter", hook, nft::kPriorityFilter});
    Rule known;
    known.ct_state(Reg{0})
        .bitwise(Reg{0}, Reg{0}, mark(nft::kCtEstablished | nft::kCtRelated), mark(0))
        .compare_u32(Compare::neq, Reg{0}, 0)
        .verdict(kPass)
        .comment("established and related connections");
    batch.add_rule(name, known);
    if (ip.v6 && hook == nft::Hook::input) let_neighbours_speak(batch);
    Rule self;
    self.payload(Base::network, ip.source, ip.size, Reg{0})
        .payload(Base::network, ip.destination, ip.size, ip.behind(Reg{0}))
        .in_set("selves", Reg{0})
        .verdict(kPass)
        .comment("always allow a pod to reach itself");
    batch.add_rule(name, self);
    Rule out;
    batch.add_rule(
        name, out.payload(Base::network, ip.source, ip.size, Reg{0}).verdict_map("egress", Reg{0}));
  }
  Rule in;
  batch.add_rule(
      "forward",
      in.payload(Base::network, ip.destination, ip.size, Reg{0}).verdict_map("ingress", Reg{0}));
}

void PolicyTable::touch_pods(const std::string& ns) {
  auto it = ns.empty() ? pods_.begin() : pods_.lower_bound({ns, ""});
  for (; it != pods_.end() && (ns.empty() || it->first.ns == ns); ++it) dirty_.insert(it->first);
}

void PolicyTable::use_group(const PolicyPods& pods, bool on) {
  const std::string key = pods.to_string();
  auto& group = groups_[key];
  const bool changes = on ? group.uses++ == 0 : --group.uses == 0;
  if (!changes) return;
  touch_pods(pods.ns);
  if (on) {
    group.what = pods;
    group.id = next_id_++;
  } else {
    groups_.erase(key);
  }
}

void PolicyTable::use_name(const std::string& name, bool on) {
  auto& used = names_[name];
  const bool changes = on ? used.uses++ == 0 : --used.uses == 0;
  if (!changes) return;
  touch_pods("");
  if (on) {
    used.id = next_id_++;
  } else {
    names_.erase(name);
  }
}

void PolicyTable::use(const Policy& policy, bool on) {
  for (const auto* rules : {&policy.in, &policy.out}) {
    for (const PolicyRule& rule : *rules) {
      for (const PolicyPods& pods : rule.pods) use_group(pods, on);
      for (const PolicyPort& port : rule.ports) {
        if (!port.name.empty()) use_name(port.name, on);
      }
    }
  }
}

void PolicyTable::set_policy(const NamespacedName& key, const Value* document) {
  const auto known = policies_.find(key);
  // The new one first: what both use stays as it is.
  std::optional<Policy> next;
  if (document != nullptr) next = parse_policy(*document);
  if (next) use(*next, true);
  if (known != policies_.end()) use(known->second, false);
  if (next) {
    policies_.insert_or_assign(key, std::move(*next));
  } else if (known != policies_.end()) {
    policies_.erase(known);
  }
  chains_.clear();
  touch_pods(key.ns);
}

bool PolicyTable::selects(const std::string& ns, const api::Value& labels) const {
  return std::ranges::any_of(policies_, [&](const auto& entry) {
    return entry.second.ns == ns && entry.second.pods.matches(labels);
  });
}

void PolicyTable::set_namespace(const std::string& name, const Value* labels) {
  const auto known = namespaces_.find(name);
  if (labels == nullptr) {
    if (known != namespaces_.end()) namespaces_.erase(known);
  } else if (known != namespaces_.end() && known->second == *labels) {
    return;
  } else {
    namespaces_.insert_or_assign(name, *labels);
  }
  touch_pods(name);
}

void PolicyTable::set_pod(const NamespacedName& key, std::optional<PolicyPod> pod, bool local) {
  if (pod) {
    pods_.insert_or_assign(key, Entry{std::move(*pod), local});
  } else {
    pods_.erase(key);
  }
  dirty_.insert(key);
}

bool PolicyTable::in_group(const PolicyPods& group, const std::string& ns,
                           const PolicyPod& pod) const {
  if (group.namespaces) {
    const auto labels = namespaces_.find(ns);
    if (labels == namespaces_.end() || !group.namespaces->matches(labels->second)) return false;
  } else if (group.ns != ns) {
    return false;
  }
  return group.pods.matches(pod.labels);
}

void PolicyTable::add_rules(const PolicyRule& rule, Direction direction,
                            std::vector<Rule>& out) const {
  const std::uint32_t offset = direction == Direction::in ? ip_.source : ip_.destination;
  std::vector<Rule> whom;
  if (rule.anyone) whom.emplace_back();
  for (const PolicyPods& pods : rule.pods) {
    Rule r;
    r.load(Reg{0}, mark(groups_.at(pods.to_string()).id))
        .payload(Base::network, offset, ip_.size, Reg{1})
        .in_set("peers", Reg{0});
    whom.push_back(std::move(r));
  }
  for (const PolicyBlock& block : rule.blocks) {
    if (block.cidr.address.v6 != ip_.v6) continue;
    Rule r;
    nft::match_range(r, offset, block.cidr, Compare::eq, Reg{0});
    for (const Prefix& except : block.except) {
      nft::match_range(r, offset, except, Compare::neq, Reg{0});
    }
    whom.push_back(std::move(r));
  }
  for (const Rule& peer : whom) {
    if (rule.ports.empty()) out.push_back(Rule(peer).verdict(kPass));
    for (const PolicyPort& port : rule.ports) {
      Rule r = peer;
      match_protocol(r, port.protocol);
      if (!port.name.empty()) {
        const Reg protocol = ip_.behind(Reg{1});
        const Reg number{static_cast<std::uint8_t>(protocol.index + 1)};
        r.load(Reg{0}, mark(names_.at(port.name).id))
            .payload(Base::network, ip_.destination, ip_.size, Reg{1})
            .meta(nft::Meta::l4proto, protocol)
            .payload(Base::transport, kDestinationPort, 2, number)
            .in_set("named", Reg{0});
      } else if (port.first != 0) {
        r.payload(Base::transport, kDestinationPort, 2, Reg{0});
        if (port.first == port.last) {
          r.compare(Compare::eq, Reg{0}, port_bytes(port.first));
        } else {
          r.compare(Compare::gte, Reg{0}, port_bytes(port.first))
              .compare(Compare::lte, Reg{0}, port_bytes(port.last));
        }
      }
      out.push_back(r.verdict(kPass));
    }
  }
}

std::vector<Rule> PolicyTable::rules(const std::vector<const Policy*>& policies,
                                     Direction direction) const {
  std::vector<Rule> out;
  for (const Policy* policy : policies) {
    for (const PolicyRule& rule : direction == Direction::in ? policy->in : policy->out) {
      add_rules(rule, direction, out);
    }
  }
  out.push_back(Rule().verdict({nft::Verdict::Type::drop, ""}));
  return out;
}

// Has the pod's packets go through the chain of those policies that select it; if there are any.
void PolicyTable::close(const NamespacedName& key, const PolicyPod& pod, Direction direction,
                        nft::Items& items) {
  std::vector<const Policy*> selecting;
  std::vector<std::string> names;
  for (auto it = policies_.lower_bound({key.ns, ""});
       it != policies_.end() && it->first.ns == key.ns; ++it) {
    const Policy& policy = it->second;
    if (!(direction == Direction::in ? policy.ingress : policy.egress)) continue;
    if (!policy.pods.matches(pod.labels)) continue;
    selecting.push_back(&policy);
    names.push_back(it->first.name);
  }
  if (selecting.empty()) return;
  const std::string name = chain_name(direction == Direction::in ? "in" : "out", key.ns, names);
  nft::RulesPtr& made = chains_[name];
  if (!made) made = std::make_shared<const std::vector<Rule>>(rules(selecting, direction));
  items.chains[name] = made;
  Slot slot{direction == Direction::in ? "ingress" : "egress", {}};
  nft::append_part(slot.key, pod.address);
  items.elements[std::move(slot)] = {{}, nft::Verdict{nft::Verdict::Type::jump, name}};
  Slot self{"selves", {}};
  nft::append_part(self.key, pod.address);
  nft::append_part(self.key, pod.address);
  items.elements[std::move(self)] = {};
}

void PolicyTable::update_pod(const NamespacedName& key) {
  nft::Items items;
  const auto it = pods_.find(key);
  if (it != pods_.end()) {
    const PolicyPod& pod = it->second.pod;
    for (const auto& [text, group] : groups_) {
      if (!in_group(group.what, key.ns, pod)) continue;
      Slot peer{"peers", mark(group.id)};
      nft::append_part(peer.key, pod.address);
      items.elements[std::move(peer)] = {};
    }
    for (const NamedPort& port : pod.ports) {
      const auto name = names_.find(port.name);
      if (name == names_.end()) continue;
      Slot named{"named", mark(name->second.id)};
      nft::append_part(named.key, pod.address);
      nft::append_protocol(named.key, port.protocol);
      nft::append_port(named.key, port.port);
      items.elements[std::move(named)] = {};
    }
    if (it->second.local) {
      close(key, pod, Direction::in, items);
      close(key, pod, Direction::out, items);
    }
  }
  ledger_.set(key.to_string(), std::move(items));
}

void PolicyTable::settle() {
  for (const NamespacedName& key : std::exchange(dirty_, {})) update_pod(key);
}

nft::Changes PolicyTable::take_changes() {
  settle();
  return ledger_.take_changes();
}

nft::Changes PolicyTable::take_everything() {
  settle();
  return ledger_.take_everything();
}

}  // namespace skiff::network
