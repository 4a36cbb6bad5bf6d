#include "policy_table.hpp"

#include <fmt/format.h>
#include <netinet/in.h>

#include "skiff/lib/base/activity.hpp"
#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/ingress_user.hpp"

namespace skiff::network {

using api::NamespacedName;
using api::Value;
using nft::Base;
using nft::Compare;
using nft::Reg;
using nft::Rule;
using nft::Slot;

namespace {

constexpr std::uint32_t kDestinationPort = 2;  // offset in the headers of TCP, UDP and SCTP

netlink::Bytes mark(std::uint32_t v) {
  netlink::Bytes bytes;
  nft::append_mark(bytes, v);
  return bytes;
}

// Loads the first part of a key into register 1. nft(8) cannot parse its own listing of a constant
// in a key. It attributes a load only to its first register, so it lists the placeholder instead.
Rule with_id(Rule rule, std::uint32_t id) {
  netlink::Bytes value = mark(0);
  nft::append_mark(value, id);
  const std::string_view before = rule.comment_text();
  const std::string comment =
      fmt::format("{} {:#x}", before.empty() ? "meta mark stands for" : before, id);
  return rule.meta(nft::Meta::mark, Reg{1}).load(Reg{0}, value).comment(comment);
}

const nft::Verdict kAccept{nft::Verdict::Type::accept, ""};

// Per policy and direction. The kernel looks sets up in a list, and every group may have an element
// for each pod of the cluster.
constexpr std::size_t kMaxNftRules = 30'000, kMaxIntervalSets = 2'000, kMaxGroups = 5'000;
// Elements for one pod in the groups and named ports of one namespace's policies.
constexpr std::size_t kMaxElementsPerPod = 500;
constexpr std::size_t kMaxInlineIntervals = 2;
constexpr std::size_t kLargePolicyBytes = 8 * 1024;
constexpr std::size_t kComparisonsAtOnce = 50'000;  // a few milliseconds

void match_protocol(Rule& rule, std::uint8_t protocol) {
  rule.meta(nft::Meta::l4proto, Reg{0}).compare(Compare::eq, Reg{0}, netlink::Bytes{protocol});
}

// Appends rules that continue `start` if the value in register 0 is in `set`.
void match_intervals(const Rule& start, nft::IntervalSet set, const std::string& ns,
                     nft::IntervalSets& sets, std::vector<Rule>& out) {
  if (set.intervals.size() > kMaxInlineIntervals) {
    const std::string name = set.name(ns);
    out.push_back(Rule(start).in_set(name, Reg{0}));
    sets.emplace(name, std::make_shared<const nft::IntervalSet>(std::move(set)));
    return;
  }
  for (const nft::Interval& interval : set.intervals) {
    out.push_back(Rule(start)
                      .compare(Compare::gte, Reg{0}, set.encode(interval.first))
                      .compare(Compare::lte, Reg{0}, set.encode(interval.last)));
  }
}

// The only namespace in which the selectors can match pods, or "" if they can in any.
const std::string& scope_of(const std::vector<PolicyPods>& selectors) {
  return std::ranges::min_element(selectors, {}, &PolicyPods::ns)->ns;
}

// Starts with the scope, so that a pod is compared only with the groups that can contain it.
std::string group_key(const std::vector<PolicyPods>& selectors) {
  std::string key = scope_of(selectors) + "/";
  for (const PolicyPods& pods : selectors) key += pods.to_string() + "\n";
  return key;
}

std::string port_key(const std::string& name, std::uint8_t protocol) {
  return fmt::format("{}/{}", name, protocol);
}

std::set<std::string> named_ports(const PolicyRule& rule) {
  std::set<std::string> names;
  for (const PolicyPort& port : rule.ports) {
    if (!port.name.empty()) names.insert(port_key(port.name, port.protocol));
  }
  return names;
}

void log_oversized_policy(const NamespacedName& key, std::string_view cause) {
  log::error(
      "network",
      "failed to apply a NetworkPolicy: it isolates its pods and allows nothing; make it smaller",
      {{"policy", key.to_string()}, {"error", cause}});
}

// Returns true if the number of namespaces changes to or from one, or is zero.
bool count_reference(std::map<std::string, std::size_t>& references, const std::string& ns,
                     bool add) {
  const std::size_t before = references.size();
  if (add) {
    ++references[ns];
  } else if (const auto it = references.find(ns); it != references.end() && --it->second == 0) {
    references.erase(it);
  }
  return references.empty() || (before == 1) != (references.size() == 1);
}

// Adds the verdict for a pod's address to the map "ingress" or "egress".
void add_dispatch(nft::Items& items, const std::string& map, const IpAddress& address,
                  nft::Verdict verdict) {
  netlink::Bytes key;
  nft::append_address(key, address);
  items.elements[{map, key}] = {{}, std::move(verdict)};
  items.elements[{"isolated-" + map, key}] = {};
}

nft::Items drop_all_traffic(const IpAddress& address) {
  nft::Items items;
  for (const char* map : {"ingress", "egress"})
    add_dispatch(items, map, address, {nft::Verdict::Type::drop, ""});
  return items;
}

// A name for the chain of pods that these policies select.
std::string chain_name(std::string_view direction, const std::string& ns,
                       const std::vector<std::string>& policies) {
  std::uint64_t hash = kFnv64OffsetBasis;
  for (const std::string& name : policies) hash = fnv1a_64(name + "/", hash);
  return fmt::format("{}/{}/{:016x}", direction, ns, hash);
}

// Without neighbor discovery (RFC 4861), a pod isolated for egress could not find its gateway.
void allow_ndp(nft::Batch& batch) {
  constexpr std::uint8_t kFirst = 133, kLast = 137;
  Rule rule;
  match_protocol(rule, IPPROTO_ICMPV6);
  rule.payload(Base::transport, 0, 1, Reg{0})
      .compare(Compare::gte, Reg{0}, netlink::Bytes{kFirst})
      .compare(Compare::lte, Reg{0}, netlink::Bytes{kLast})
      .verdict(kAccept)
      .comment("neighbour discovery");
  batch.add_rule("input", rule);
}

}  // namespace

void write_base_rules(nft::Batch& batch, const nft::IpHeader& ip) {
  using nft::Part;
  batch.replace_table();
  batch.add_set({.name = "egress", .key = {ip.part}, .verdicts = true});
  batch.add_set({.name = "ingress", .key = {ip.part}, .verdicts = true});
  batch.add_set({.name = "isolated-egress", .key = {ip.part}});
  batch.add_set({.name = "isolated-ingress", .key = {ip.part}});
  batch.add_set({.name = "selves", .key = {ip.part, ip.part}});
  batch.add_set({.name = "peers", .key = {Part::mark, ip.part}});
  batch.add_set({.name = "named", .key = {Part::mark, ip.part, Part::protocol, Part::port}});
  // Of what the node itself sends, only the Ingress proxy's packets are checked, so probes always
  // reach their pods. The rules see them after the translation of Service addresses and host ports.
  // Each direction has its own base chain, so a packet accepted as egress is still checked as
  // ingress.
  for (const auto& [name, hook, egress] : {std::tuple{"forward-egress", nft::Hook::forward, true},
                                           std::tuple{"forward-ingress", nft::Hook::forward, false},
                                           std::tuple{"input", nft::Hook::input, true},
                                           std::tuple{"output", nft::Hook::output, false}}) {
    batch.add_chain(name, nft::BaseChain{"filter", hook, nft::kPriorityFilter});
    Rule established;
    established.ct_state(Reg{0})
        .bitwise(Reg{0}, Reg{0}, mark(nft::kCtEstablished | nft::kCtRelated), mark(0))
        .compare_u32(Compare::neq, Reg{0}, 0)
        .verdict(kAccept)
        .comment("established and related connections");
    batch.add_rule(name, established);
    if (ip.v6 && hook == nft::Hook::input) allow_ndp(batch);
    Rule self;
    self.payload(Base::network, ip.source, ip.size, Reg{0})
        .payload(Base::network, ip.destination, ip.size, ip.register_after(Reg{0}))
        .in_set("selves", Reg{0})
        .verdict(kAccept)
        .comment("always allow a pod to reach itself");
    batch.add_rule(name, self);
    Rule dispatch;
    if (hook == nft::Hook::output) {
      dispatch.meta(nft::Meta::skuid, Reg{0})
          .compare_u32(Compare::eq, Reg{0}, sys::kIngressProxyUid);
    }
    dispatch.payload(Base::network, egress ? ip.source : ip.destination, ip.size, Reg{0});
    const std::string map = egress ? "egress" : "ingress";
    batch.add_rule(name, Rule(dispatch).verdict_map(map, Reg{0}));
    // During a commit that moves a pod to another chain, a packet may find no element in the map,
    // or a chain that has no rules yet.
    batch.add_rule(
        name, dispatch.in_set("isolated-" + map, Reg{0}).verdict({nft::Verdict::Type::drop, ""}));
  }
}

void PolicyTable::mark_pods_dirty(const std::string& ns) {
  auto it = ns.empty() ? pods_.begin() : pods_.lower_bound({ns, ""});
  for (; it != pods_.end() && (ns.empty() || it->first.ns == ns); ++it) dirty_.insert(it->first);
}

// Recomputing a pod compares it with all policies, so doing that for all pods at each change of a
// policy would be cubic. A burst of changes is cheaper that way, and can be interrupted.
template <class Predicate>
void PolicyTable::mark_affected_pods_dirty(const std::string& ns, const Predicate& is_affected) {
  auto it = ns.empty() ? pods_.begin() : pods_.lower_bound({ns, ""});
  for (; it != pods_.end() && (ns.empty() || it->first.ns == ns); ++it) {
    if (++comparisons_ > kComparisonsAtOnce) {
      dirty_namespaces_.insert(ns);
      return;
    }
    if (is_affected(it->first, it->second)) dirty_.insert(it->first);
  }
}

void PolicyTable::count_group_reference(const std::vector<PolicyPods>& selectors,
                                        const std::string& ns, bool add) {
  if (selectors.empty()) return;
  const std::string key = group_key(selectors);
  auto& group = groups_[key];
  if (!count_reference(group.references, ns, add)) return;
  mark_affected_pods_dirty(scope_of(selectors), [&](const NamespacedName& name, const Entry& e) {
    comparisons_ += selectors.size();
    return std::ranges::any_of(
        selectors, [&](const PolicyPods& pods) { return in_group(pods, name.ns, e.pod); });
  });
  if (group.references.empty()) {
    groups_.erase(key);
  } else if (group.id == 0) {
    group.value = selectors;
    group.id = next_id_++;
  }
}

void PolicyTable::count_named_ports_reference(std::set<std::string> names, const std::string& ns,
                                              bool add) {
  if (names.empty()) return;
  auto& used = named_ports_[names];
  if (!count_reference(used.references, ns, add)) return;
  dirty_namespaces_.insert("");
  if (used.references.empty()) {
    named_ports_.erase(names);
  } else if (used.id == 0) {
    used.id = next_id_++;
  }
}

void PolicyTable::count_references(const Policy& policy, bool add) {
  for (const auto* rules : {&policy.in, &policy.out}) {
    for (const PolicyRule& rule : *rules) {
      count_group_reference(rule.pods, policy.ns, add);
      count_named_ports_reference(named_ports(rule), policy.ns, add);
    }
  }
}

void PolicyTable::set_policy(const NamespacedName& key, api::networkingv1::NetworkPolicy document) {
  if (const auto it = policies_.find(key); it != policies_.end() && it->second.disabled) {
    enable_all();
  }
  const auto previous = policies_.extract(key);
  // Add the new policy before removing the old one, so that shared state is kept.
  if (document.is_set()) {
    CompiledPolicy& next = policies_[key];
    bool compiled = false;
    const auto& uid = document.uid();
    isolate({"rules", kPolicyResource, key.ns, key.name, uid}, [&] {
      next.policy = parse_policy(document);
      count_references(next.policy, true);
      compiled = compile(key, Direction::in, next) && compile(key, Direction::out, next);
      if (!compiled) log_oversized_policy(key, "too many rules");
    });
    if (!compiled) {
      count_references(next.policy, false);
      next = CompiledPolicy{.policy = parse_isolation(document)};
    }
    next.uid = uid;
  }
  if (previous) count_references(previous.mapped().policy, false);
  chains_.clear();
  overflowing_.erase(key.ns);
  const auto current = policies_.find(key);
  mark_affected_pods_dirty(key.ns, [&](const NamespacedName&, const Entry& e) {
    if (!e.local) return false;
    return (previous && previous.mapped().policy.pods.matches(e.pod.labels)) ||
           (current != policies_.end() && current->second.policy.pods.matches(e.pod.labels));
  });
}

void PolicyTable::enable_all() {
  for (auto& [key, compiled] : policies_) {
    if (std::exchange(compiled.disabled, false)) mark_pods_dirty(key.ns);
  }
  chains_.clear();
}

bool PolicyTable::disable_largest() {
  std::size_t largest = 0;
  for (const auto& [key, compiled] : policies_) {
    if (!compiled.disabled) largest = std::max(largest, compiled.bytes);
  }
  if (largest < kLargePolicyBytes) {
    enable_all();
    return false;
  }
  // Policies of similar size are disabled together, which bounds the number of attempts.
  for (auto& [key, compiled] : policies_) {
    if (compiled.disabled || compiled.bytes < largest / 4 * 3) continue;
    compiled.disabled = true;
    log_oversized_policy(key, "the kernel refused the table");
    mark_pods_dirty(key.ns);
  }
  chains_.clear();
  return true;
}

bool PolicyTable::selects(const std::string& ns, const api::Value& labels) const {
  for (auto it = policies_.lower_bound({ns, ""}); it != policies_.end() && it->first.ns == ns;
       ++it) {
    if (it->second.policy.pods.matches(labels)) return true;
  }
  return false;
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
  mark_pods_dirty(name);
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

std::vector<Rule> PolicyTable::match_peers(const PolicyRule& rule, Direction direction,
                                           const std::string& ns, nft::IntervalSets& sets) const {
  if (rule.all_peers) return {Rule()};
  const std::uint32_t offset = direction == Direction::in ? ip_.source : ip_.destination;
  std::vector<Rule> out;
  if (!rule.pods.empty()) {
    out.push_back(with_id(Rule(), groups_.at(group_key(rule.pods)).id)
                      .payload(Base::network, offset, ip_.size, Reg{2})
                      .in_set("peers", Reg{1}));
  }
  nft::Intervals allowed;
  for (const PolicyBlock& block : rule.blocks) {
    if (block.cidr.address.v6 != ip_.v6) continue;
    nft::Intervals holes;
    for (const Prefix& except : block.except) holes.push_back(nft::interval_of(except));
    std::ranges::copy(nft::subtract_intervals(nft::interval_of(block.cidr), std::move(holes)),
                      std::back_inserter(allowed));
    if (!dns_ || direction == Direction::in) continue;
    const auto has_pods = [this](const Prefix& p) { return p.contains(dns_->second.address); };
    if (block.cidr.length <= dns_->second.length && has_pods(block.cidr) &&
        std::ranges::none_of(block.except, has_pods)) {
      allowed.push_back(
          nft::interval_of(Prefix{dns_->first, static_cast<std::uint8_t>(ip_.size * 8)}));
    }
  }
  match_intervals(Rule().payload(Base::network, offset, ip_.size, Reg{0}),
                  {ip_.part, nft::merge_intervals(std::move(allowed))}, ns, sets, out);
  return out;
}

std::vector<Rule> PolicyTable::match_ports(const PolicyRule& rule, const Rule& peer,
                                           const std::string& ns, nft::IntervalSets& sets) const {
  if (rule.ports.empty()) return {peer};
  std::vector<Rule> out;
  if (const auto names = named_ports(rule); !names.empty()) {
    const Reg protocol = ip_.register_after(Reg{2});
    const Reg number{static_cast<std::uint8_t>(protocol.index + 1)};
    out.push_back(with_id(peer, named_ports_.at(names).id)
                      .payload(Base::network, ip_.destination, ip_.size, Reg{2})
                      .meta(nft::Meta::l4proto, protocol)
                      .payload(Base::transport, kDestinationPort, 2, number)
                      .in_set("named", Reg{1}));
  }
  std::map<std::uint8_t, nft::Intervals> by_protocol;
  for (const PolicyPort& port : rule.ports) {
    if (!port.name.empty()) continue;
    by_protocol[port.protocol].push_back({port.first, port.first == 0 ? 0xffffU : port.last});
  }
  for (auto& [protocol, ports] : by_protocol) {
    Rule start = peer;
    match_protocol(start, protocol);
    start.payload(Base::transport, kDestinationPort, 2, Reg{0});
    match_intervals(start, {nft::Part::port, nft::merge_intervals(std::move(ports))}, ns, sets,
                    out);
  }
  return out;
}

bool PolicyTable::compile(const NamespacedName& key, Direction direction,
                          CompiledPolicy& compiled) const {
  constexpr std::size_t kRuleOverheadBytes = 100, kIntervalOverheadBytes = 32;
  const bool in = direction == Direction::in;
  nft::Items& items = in ? compiled.in : compiled.out;
  std::vector<Rule> rules;
  std::set<std::string> groups;
  for (const PolicyRule& rule : in ? compiled.policy.in : compiled.policy.out) {
    if (!rule.pods.empty()) groups.insert(group_key(rule.pods));
    for (const Rule& peer : match_peers(rule, direction, key.ns, items.sets)) {
      for (Rule& match : match_ports(rule, peer, key.ns, items.sets)) {
        rules.push_back(std::move(match.verdict(kAccept)));
        compiled.bytes += kRuleOverheadBytes + rules.back().expressions().size();
      }
    }
    if (rules.size() > kMaxNftRules || items.sets.size() > kMaxIntervalSets ||
        groups.size() > kMaxGroups) {
      return false;
    }
  }
  for (const auto& [name, set] : items.sets) {
    compiled.bytes += set->intervals.size() * (kIntervalOverheadBytes + 2 * ip_.size);
  }
  if (rules.empty()) return true;
  items.chains[chain_name(in ? "allow-in" : "allow-out", key.ns, {key.name})] =
      std::make_shared<const std::vector<Rule>>(std::move(rules));
  return true;
}

// Sends the pod's packets through the chain of the policies that select it, if any do.
void PolicyTable::isolate_pod(const NamespacedName& key, Entry& entry, Direction direction,
                              nft::Items& items) {
  const PolicyPod& pod = entry.pod;
  bool is_selected = false;
  std::vector<Rule> rules;
  std::vector<std::string> names;
  for (auto it = policies_.lower_bound({key.ns, ""});
       it != policies_.end() && it->first.ns == key.ns; ++it) {
    ++comparisons_;
    const Policy& policy = it->second.policy;
    if (!(direction == Direction::in ? policy.ingress : policy.egress)) continue;
    if (!policy.pods.matches(pod.labels)) continue;
    is_selected = true;
    const nft::Items& allowed = direction == Direction::in ? it->second.in : it->second.out;
    const bool allows = !it->second.disabled && !allowed.chains.empty();
    if (allows && !charge(it->first, it->second, entry)) continue;
    names.push_back(it->first.name);
    if (!allows) continue;
    comparisons_ += allowed.sets.size();
    items.sets.insert(allowed.sets.begin(), allowed.sets.end());
    for (const auto& chain : allowed.chains) {
      items.chains.insert(chain);
      rules.push_back(Rule().verdict({nft::Verdict::Type::jump, chain.first}));
    }
  }
  if (!is_selected) return;
  rules.push_back(Rule().verdict({nft::Verdict::Type::drop, ""}));
  const std::string name = chain_name(direction == Direction::in ? "in" : "out", key.ns, names);
  nft::RulesPtr& cached = chains_[name];
  if (!cached) cached = std::make_shared<const std::vector<Rule>>(std::move(rules));
  items.chains[name] = cached;
  add_dispatch(items, direction == Direction::in ? "ingress" : "egress", pod.address,
               {nft::Verdict::Type::jump, name});
  Slot self{"selves", {}};
  nft::append_address(self.key, pod.address);
  nft::append_address(self.key, pod.address);
  items.elements[std::move(self)] = {};
}

void PolicyTable::add_memberships(const NamespacedName& key, const PolicyPod& pod,
                                  nft::Items& items) {
  // Elements only allow traffic, so leaving some out fails closed. A group that several namespaces
  // use is not limited, or one of them could displace it for the others.
  std::map<std::string_view, std::size_t> counts;
  const auto fits = [&](const std::map<std::string, std::size_t>& references) {
    if (references.size() > 1) return true;
    const std::size_t count = ++counts[references.begin()->first];
    if (count == kMaxElementsPerPod + 1 && overflowing_.insert(references.begin()->first).second) {
      log::error("network",
                 "failed to apply some NetworkPolicy rules: too many match one pod; merge them",
                 {{"namespace", references.begin()->first}, {"pod", key.to_string()}});
    }
    return count <= kMaxElementsPerPod;
  };
  const auto matches = [&](const PolicyPods& pods) {
    ++comparisons_;
    return in_group(pods, key.ns, pod);
  };
  for (const std::string& scope : {key.ns + "/", std::string("/")}) {
    for (auto it = groups_.lower_bound(scope); it != groups_.end() && it->first.starts_with(scope);
         ++it) {
      const auto& group = it->second;
      if (std::ranges::none_of(group.value, matches) || !fits(group.references)) continue;
      Slot peer{"peers", mark(group.id)};
      nft::append_address(peer.key, pod.address);
      items.elements[std::move(peer)] = {};
    }
  }
  if (named_ports_.empty() || pod.ports.empty()) return;
  std::multimap<std::string, const NamedPort*> ports;
  for (const NamedPort& port : pod.ports) ports.emplace(port_key(port.name, port.protocol), &port);
  for (const auto& [names, group] : named_ports_) {
    comparisons_ += names.size();
    for (const std::string& name : names) {
      const auto [first, last] = ports.equal_range(name);
      for (auto it = first; it != last && fits(group.references); ++it) {
        Slot named{"named", mark(group.id)};
        nft::append_address(named.key, pod.address);
        nft::append_protocol(named.key, it->second->protocol);
        nft::append_port(named.key, it->second->port);
        items.elements[std::move(named)] = {};
      }
    }
  }
}

void PolicyTable::update_pod(const NamespacedName& key) {
  nft::Items items;
  const auto it = pods_.find(key);
  if (it != pods_.end()) {
    const PolicyPod& pod = it->second.pod;
    const bool local = it->second.local;
    const auto name = std::string_view(key.name).substr(0, key.name.find('/'));
    it->second.uses.clear();
    const bool computed = isolate({"rules", "v1/pods", key.ns, name, pod.uid}, [&] {
      add_memberships(key, pod, items);
      if (local) isolate_pod(key, it->second, Direction::in, items);
      if (local) isolate_pod(key, it->second, Direction::out, items);
    });
    it->second.unselected = computed && items.chains.empty();
    if (!computed) items = local ? drop_all_traffic(pod.address) : nft::Items();
  }
  ruleset_.set(key.to_string(), std::move(items));
}

std::size_t PolicyTable::recompute_some() {
  constexpr std::size_t kCostOfPod = 50;
  const auto add_dirty_namespaces = [this] {
    for (const std::string& ns : std::exchange(dirty_namespaces_, {})) mark_pods_dirty(ns);
  };
  add_dirty_namespaces();
  for (comparisons_ = 0; comparisons_ < kComparisonsAtOnce && !dirty_.empty();
       comparisons_ += kCostOfPod) {
    update_pod(dirty_.extract(dirty_.begin()).value());
  }
  comparisons_ = 0;
  add_dirty_namespaces();  // those that were displaced
  if (dirty_.empty()) retry_refused();
  if (dirty_.empty()) {
    displaced_.clear();
    retried_.clear();
    std::erase_if(chains_, [](const auto& chain) { return chain.second.use_count() == 1; });
  }
  return dirty_.size();
}

void PolicyTable::recompute_all() {
  while (recompute_some() > 0) {
  }
}

nft::Changes PolicyTable::take_changes() {
  recompute_all();
  return ruleset_.take_changes();
}

nft::Changes PolicyTable::take_everything() {
  recompute_all();
  return ruleset_.take_everything();
}

}  // namespace skiff::network
