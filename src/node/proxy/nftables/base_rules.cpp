// The table without services: sets, hooks, and the rules that all services share.
#include "nftables/fragments.hpp"
#include "nftables/ruleset.hpp"

namespace skiff::proxy {
namespace {

using nft::BaseChain;
using nft::Hook;
using nft::Part;

constexpr int kPriorityFirewall = nft::kPriorityDstnat - 10;
// Affinity remembers at most this many clients; further ones get no affinity.
constexpr std::uint32_t kAffinityClients = 262'144;
constexpr FrontendKind kFrontendKinds[] = {FrontendKind::service_ips, FrontendKind::node_ports,
                                           FrontendKind::local_ips, FrontendKind::local_node_ports};

void write_sets(nft::Batch& batch, Part address) {
  const std::vector<Part> frontend{address, Part::protocol, Part::port};
  const std::vector<Part> node_port{Part::protocol, Part::port};
  const std::vector<Part> target{address, Part::port};
  for (const FrontendKind f : kFrontendKinds) {
    // unused, pool, its size, affinity in seconds, target port and masquerading
    batch.add_set({.name = std::string(name_of(f)),
                   .key = by_node_port(f) ? node_port : frontend,
                   .value = std::vector(5, Part::mark)});
    batch.add_set({.name = picker_map(f), .key = {Part::mark, Part::mark}, .verdicts = true});
  }
  batch.add_set({.name = "firewalled", .key = frontend, .verdicts = true});
  batch.add_set({.name = "endpoints", .key = {Part::mark, Part::mark}, .value = target});
  batch.add_set({.name = "cluster-ips", .key = {address}});
  batch.add_set({.name = "hairpin", .key = {address, address}});
  batch.add_set({.name = "held", .key = frontend});
  batch.add_set({.name = "refused", .key = frontend});
  batch.add_set({.name = "refused-node-ports", .key = node_port});
  batch.add_set({.name = "dropped", .key = frontend});
  batch.add_set({.name = "dropped-node-ports", .key = node_port});
  const std::vector<Part> member{Part::mark, Part::port, address};  // a pool and one of its targets
  batch.add_set({.name = "sticky", .key = member});
  batch.add_set({.name = "sticky-endpoints", .key = {Part::mark, Part::mark}, .value = member});
  batch.add_set({.name = "affinity",
                 .key = {Part::mark, address},
                 .value = member,
                 .dynamic = true,
                 .timeout = true,
                 .size = kAffinityClients});
}

// For packets that match `clients`, looks up the frontend's pool and jumps to the picker for that
// pool size.
//
// A packet that is evaluated during a commit sees the old rules, and old or new map elements. If
// the pool's size changes, it may find no picker, or one that has no rules yet. It then goes to
// index 0, which every nonempty pool has, instead of being refused.
void write_pick(nft::Batch& batch, const IpHeader& ip, FrontendKind frontend, const Rule& clients,
                const std::string& comment) {
  const std::string map(name_of(frontend)), fallback = map + "/fallback";
  batch.add_chain(fallback);
  const RulesPtr to_first = Pickers(ip.v6).get(frontend, {.count = 1});
  for (const Rule& rule : *to_first) batch.add_rule(fallback, rule);
  Rule pick = clients;
  look_up_frontend(pick, ip, frontend)
      .verdict_map(picker_map(frontend), kCount)
      .comment(comment + "meta mark stands for the size and affinity in @" + map);
  batch.add_rule("services", pick);
  batch.add_rule("services", Rule(clients).verdict(jump(fallback)));
}

Rule& match_masquerade_flag(Rule& rule, const IpHeader& ip, FrontendKind frontend,
                            std::uint8_t flag) {
  return look_up_frontend(rule, ip, frontend)
      .bitwise(kFlags, kFlags, flags_word(0, flag), word(0))
      .compare_u32(Compare::neq, kFlags, 0);
}

// The rules' comments explain the placeholders that nft(8) prints; see look_up_frontend().
//
// externalTrafficPolicy Local applies only to external clients: pods and the node itself reach
// every endpoint, as through the cluster IP. A local pool of size 0 has no endpoint on this node.
void write_frontend_rules(nft::Batch& batch, const IpHeader& ip, const Prefix* cluster,
                          FrontendKind frontend, FrontendKind local) {
  Rule outside;
  if (cluster != nullptr) nft::match_range(outside, ip.source, *cluster, Compare::neq, kScratch);
  from_this_node(outside, false);
  const std::string flags =
      "; meta mark stands for the flags in @" + std::string(name_of(frontend));
  write_pick(batch, ip, local, outside, "policy Local; ");
  Rule all;
  mark_for_masquerade(match_masquerade_flag(all, ip, frontend, kMasqueradeAll))
      .comment("masquerade all clients" + flags);
  batch.add_rule("services", all);
  Rule node;
  mark_for_masquerade(
      from_this_node(match_masquerade_flag(node, ip, frontend, kMasqueradeNode), true))
      .comment("masquerade the node itself" + flags);
  batch.add_rule("services", node);
  write_pick(batch, ip, frontend, Rule(), "");
}

Prefix loopback_of(bool v6) {
  return v6 ? *Prefix::parse("::1/128") : Prefix{IpAddress::v4(0x7f000000), 8};
}

void write_services(nft::Batch& batch, const Options& options, const IpHeader& ip) {
  batch.add_chain("services");
  const Prefix* cluster = options.cluster_cidr.of(ip.v6);
  if (cluster != nullptr) {
    Rule outside;
    outside.payload(Base::network, ip.destination, ip.size, kKey).in_set("cluster-ips", kKey);
    nft::match_range(outside, ip.source, *cluster, Compare::neq, kScratch);
    mark_for_masquerade(outside).comment("clients from outside the cluster");
    batch.add_rule("services", outside);
  }
  write_frontend_rules(batch, ip, cluster, FrontendKind::service_ips, FrontendKind::local_ips);
  Rule loopback;
  nft::match_range(loopback, ip.destination, loopback_of(ip.v6), Compare::eq, kScratch);
  // Packets from ::1 cannot leave the host, regardless of sysctls, so that address has no ports.
  if (!ip.v6) {
    loopback.payload(Base::transport, kDestinationPort, 2, kScratch)
        .compare(Compare::eq, kScratch, netlink::Bytes{0, kStubResolverPort});
  }
  batch.add_rule("services", loopback.verdict(ret()));
  write_frontend_rules(batch, ip, cluster, FrontendKind::node_ports,
                       FrontendKind::local_node_ports);
  const nft::Element empty_pool{netlink::Bytes(8), {}, ret(), ""};
  batch.add_elements(picker_map(FrontendKind::local_ips), {&empty_pool, 1});
  batch.add_elements(picker_map(FrontendKind::local_node_ports), {&empty_pool, 1});
  batch.add_chain("prerouting", BaseChain{"nat", Hook::prerouting, nft::kPriorityDstnat});
  batch.add_rule("prerouting", Rule().verdict(jump("services")));
  batch.add_chain("output", BaseChain{"nat", Hook::output, nft::kPriorityDstnat});
  batch.add_rule("output", Rule().verdict(jump("services")));
}

void write_masquerading(nft::Batch& batch, const IpHeader& ip) {
  batch.add_chain("postrouting", BaseChain{"nat", Hook::postrouting, nft::kPrioritySrcnat});
  Rule marked;
  marked.meta(Meta::mark, Reg{0})
      .bitwise(Reg{0}, Reg{1}, word(kMasqueradeMark), word(0))
      .compare_u32(Compare::neq, Reg{1}, 0)
      .bitwise(Reg{0}, Reg{0}, word(~kMasqueradeMark), word(0))
      .set_meta(Meta::mark, Reg{0})
      .masquerade();
  batch.add_rule("postrouting", marked);
  Rule hairpin;
  hairpin.payload(Base::network, ip.source, ip.size, kKey)
      .payload(Base::network, ip.destination, ip.size, ip.register_after(kKey))
      .in_set("hairpin", kKey)
      .masquerade()
      .comment("pods that reach themselves through a service");
  batch.add_rule("postrouting", hairpin);
}

void write_rejections(nft::Batch& batch, const IpHeader& ip) {
  // Both mean "connection refused" to clients; unlike ICMP errors, resets are not rate-limited.
  batch.add_chain("refuse");
  Rule tcp;
  tcp.meta(Meta::l4proto, Reg{0})
      .compare(Compare::eq, Reg{0}, netlink::Bytes{static_cast<std::uint8_t>(Protocol::tcp)})
      .reject_tcp();
  batch.add_rule("refuse", tcp);
  batch.add_rule("refuse", Rule().reject(ip.family));

  batch.add_chain("no-endpoints");
  const auto frontend = [&](std::string_view set, const Verdict& verdict) {
    Rule rule;
    batch.add_rule("no-endpoints", load_frontend(rule, ip).in_set(set, kKey).verdict(verdict));
  };
  const auto node_port = [&](std::string_view set, const Verdict& verdict) {
    Rule rule;
    batch.add_rule("no-endpoints", load_node_port(rule).in_set(set, kKey).verdict(verdict));
  };
  frontend("held", ret());  // cluster IPs that are assigned to the node (DNS)
  frontend("refused", go_to("refuse"));
  frontend("dropped", drop());
  node_port("refused-node-ports", go_to("refuse"));
  node_port("dropped-node-ports", drop());
  // A packet that still targets a cluster IP here matched no Service port.
  Rule no_port;
  no_port.payload(Base::network, ip.destination, ip.size, kKey)
      .in_set("cluster-ips", kKey)
      .verdict(go_to("refuse"))
      .comment("no such port on this cluster IP");
  batch.add_rule("no-endpoints", no_port);
  const auto add_base_chain = [&](std::string_view name, Hook hook) {
    batch.add_chain(name, BaseChain{"filter", hook, nft::kPriorityFilter});
    Rule rule;
    only_new(rule).verdict(jump("no-endpoints"));
    batch.add_rule(name, rule);
  };
  add_base_chain("filter-input", Hook::input);
  add_base_chain("filter-forward", Hook::forward);
  add_base_chain("filter-output", Hook::output);
}

void write_guards(nft::Batch& batch, const IpHeader& ip) {
  batch.add_chain("firewall", BaseChain{"filter", Hook::prerouting, kPriorityFirewall});
  Rule firewall;
  only_new(firewall);
  load_frontend(firewall, ip).verdict_map("firewalled", kKey);
  batch.add_rule("firewall", firewall);
  batch.add_chain("firewall-output", BaseChain{"filter", Hook::output, kPriorityFirewall});
  batch.add_rule("firewall-output", firewall);
  if (ip.v6) return;
  batch.add_chain("localnet", BaseChain{"filter", Hook::prerouting, nft::kPriorityRaw});
  Rule guard;
  netlink::Bytes lo{'l', 'o'};
  lo.resize(16);
  guard.meta(Meta::iifname, Reg{0}).compare(Compare::neq, Reg{0}, lo);
  nft::match_range(guard, ip.destination, loopback_of(false), Compare::eq, kScratch);
  guard.verdict(drop()).comment("route_localnet is on: drop external traffic to 127.0.0.0/8");
  batch.add_rule("localnet", guard);
}

}  // namespace

void write_base_rules(nft::Batch& batch, const Options& options, const IpHeader& ip) {
  batch.replace_table();
  write_sets(batch, ip.part);
  write_services(batch, options, ip);
  write_masquerading(batch, ip);
  write_rejections(batch, ip);
  write_guards(batch, ip);
}

Result<void> check() {
  SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  return nft::probe(*socket);
}

}  // namespace skiff::proxy
