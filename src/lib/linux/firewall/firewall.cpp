#include "skiff/lib/linux/firewall.hpp"

#include <fmt/format.h>
#include <netinet/in.h>

#include <algorithm>
#include <set>

#include "firewall/evaluator.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/firewall_ports.hpp"
#include "skiff/lib/linux/ip_header.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/lib/linux/route_source.hpp"

namespace skiff::firewall {
namespace {

using netlink::Prefix;
using nft::Hook;

constexpr const char* kRuleComment = "skiff-pod-network";

enum class Backend : std::uint8_t { nft, legacy };

std::string iptables_name(bool v6) { return v6 ? "ip6tables" : "iptables"; }

// Other programs' chains are edited only through iptables, which refuses to work with a table that
// holds rules in an encoding it does not know.
Result<std::string> iptables(Backend backend, bool v6, const std::string& arguments) {
  sys::Program program;
  program.argv = split_nonempty<std::string>("iptables -w 10 " + arguments, " ");
  program.argv.front() = iptables_name(v6) + (backend == Backend::nft ? "-nft" : "-legacy");
  program.max_output_bytes = 16U << 20U;
  auto done = sys::run_program(program);
  if (!done && done.error().code == Code::not_found) {
    program.argv.front() = iptables_name(v6);
    done = sys::run_program(program);
  }
  if (!done) return done.error();
  if (done->status == 0) return std::move(done->output);
  return Error{Code::unavailable, fmt::format("{}: {}", join(program.argv, " "), done->errors)};
}

Prefix host_prefix(const netlink::IpAddress& address) {
  return {address, static_cast<std::uint8_t>(address.v6 ? 128 : 32)};
}

// As `iptables -S` prints them. Other machines reach pods only through Services and host ports.
std::vector<std::string> forward_rules(const PodTraffic& traffic, const Prefix& cidr) {
  const std::string pods = network_of(cidr).to_string();
  // The last two are for external clients of endpoints outside the pod CIDR. The proxy's mark for
  // masquerading is only on the first packet of such a connection.
  std::vector<std::string> rules = {
      "-s " + pods, "-d " + pods + " -m conntrack --ctstate RELATED,ESTABLISHED,DNAT",
      fmt::format("-m mark --mark {0:#x}/{0:#x}", kMasqueradeMark),
      "-m conntrack --ctstate DNAT -m conntrack --ctstate RELATED,ESTABLISHED"};
  for (const netlink::IpAddress& node : traffic.nodes) {
    if (node.v6 != cidr.address.v6) continue;
    rules.push_back(fmt::format("-s {} -d {}", host_prefix(node).to_string(), pods));
  }
  for (std::string& rule : rules) {
    rule = fmt::format("-A FORWARD {} -m comment --comment {} -j ACCEPT", rule, kRuleComment);
  }
  return rules;
}

// skiff's rules in the output of `iptables -S`.
std::vector<std::string> own_rules(const std::string& listed) {
  auto lines = split_nonempty<std::string>(listed, "\n");
  std::erase_if(lines, [](const std::string& line) {
    return !line.starts_with("-A ") || line.find(kRuleComment) == std::string::npos;
  });
  return lines;
}

// The rules are appended, so that the administrator's own rules take precedence.
Result<void> allow_forwarding(Backend backend, const PodTraffic& traffic, const Prefix& cidr) {
  const bool v6 = cidr.address.v6;
  SKIFF_TRY(const std::string listed, iptables(backend, v6, "-S FORWARD"));
  if (listed.find("-P FORWARD DROP") == std::string::npos) return {};
  const std::vector<std::string> present = own_rules(listed), wanted = forward_rules(traffic, cidr);
  bool added = false;
  for (const std::string& rule : wanted) {
    if (std::ranges::count(present, rule) > 0) continue;
    SKIFF_CHECK(iptables(backend, v6, rule));
    added = true;
  }
  for (const std::string& rule : present) {
    if (std::ranges::count(wanted, rule) > 0) continue;
    SKIFF_CHECK(iptables(backend, v6, "-D" + rule.substr(2)));
  }
  if (added) {
    log::info("network", "added accept rules for pods to the iptables FORWARD chain",
              {{"cidr", cidr.to_string()}});
  }
  return {};
}

bool uses_legacy_filter(bool v6) {
  const auto names =
      files::read(fmt::format("/proc/thread-self/net/{}_tables_names", v6 ? "ip6" : "ip"));
  return names && names->find("filter") != std::string::npos;
}

bool is_iptables_chain(const HostTable& table, const std::string& chain) {
  return table.family != nft::Family::inet && table.name == "filter" &&
         (chain == "INPUT" || chain == "FORWARD");
}

struct Probe {
  const char*
      destination_name;  // null: an administrator may block this on purpose, so it is not reported
  Packet packet;
  std::optional<Prefix> source = std::nullopt;  // what to allow, if not the pod CIDR
};

// A packet from each of `peers` as it would arrive at this host, without protocol and port.
std::vector<Packet> packets_from(netlink::Route& route,
                                 const std::vector<netlink::RouteEntry>& routes,
                                 const std::set<netlink::IpAddress>& peers) {
  if (peers.empty() || routes.empty()) return {};
  const auto links = route.links();
  const auto addresses = route.addresses();
  if (!links || !addresses) return {};
  std::vector<Packet> packets;
  for (const netlink::IpAddress& peer : peers) {
    const auto specificity = [&](const netlink::RouteEntry& r) {
      if (!r.destination) return r.gateway && r.gateway->v6 != peer.v6 ? -1 : 0;
      return netlink::Ranges(*r.destination).contains(peer) ? int{r.destination->length} : -1;
    };
    const netlink::RouteEntry& best = *std::ranges::max_element(routes, {}, specificity);
    const auto source = netlink::route_source(peer);
    const auto own = std::ranges::find_if(
        *addresses, [&](const netlink::LinkAddress& a) { return a.prefix.address == source; });
    if (own == addresses->end()) continue;
    // `routes` lacks the tables of VPNs. The source shows the link, unless the route has set it.
    const int index = best.source == source ? best.interface : own->link;
    const auto link = std::ranges::find(*links, index, &netlink::Link::index);
    if (link == links->end()) continue;
    packets.push_back({Hook::input, link->name, "", peer, own->prefix.address, 0, 0, false});
  }
  return packets;
}

// VXLAN packets from the nodes to which this host has tunnel routes, up to a fixed number.
std::vector<Probe> tunnel_probes() {
  constexpr std::size_t kMaxPeers = 16;
  constexpr std::uint16_t kVxlanPort = 8472;
  auto route = netlink::Route::open();
  const auto routes = route ? route->routes() : route.error();
  if (!routes) return {};
  std::set<netlink::IpAddress> peers;
  for (const netlink::RouteEntry& r : *routes) {
    if (r.tunnel && peers.size() < kMaxPeers) peers.insert(*r.tunnel);
  }
  std::vector<Probe> probes;
  for (Packet& packet : packets_from(*route, *routes, peers)) {
    packet.protocol = IPPROTO_UDP;
    packet.port = kVxlanPort;
    probes.push_back({"this node's VXLAN port", packet, host_prefix(packet.source)});
  }
  return probes;
}

std::vector<Probe> probes_for(const PodTraffic& traffic, const Prefix& cidr) {
  const auto host = netlink::nth_address(cidr, 1), pod = netlink::nth_address(cidr, 2);
  const auto peer = netlink::nth_address(cidr, 3);
  const auto external = *netlink::IpAddress::parse(cidr.address.v6 ? "2001:db8::1" : "192.0.2.1");
  const std::string& bridge = traffic.bridge;
  constexpr std::uint16_t kAnyPort = 8123;
  std::vector<Probe> probes{
      {"DNS", {Hook::input, bridge, "", pod, host, IPPROTO_UDP, 53, false}},
      {"other pods", {Hook::forward, bridge, bridge, pod, peer, IPPROTO_TCP, kAnyPort, false}},
      {nullptr, {Hook::forward, "uplink", bridge, external, pod, IPPROTO_TCP, kAnyPort, true}},
      // skiff's rules never accept this, so they are brought up to date in every inspection.
      {nullptr,
       {Hook::forward, "uplink", "uplink", external, external, IPPROTO_TCP, kAnyPort, false}}};
  if (traffic.api_port != 0) {
    probes.push_back({"the API server",
                      {Hook::input, bridge, "", pod, host, IPPROTO_TCP, traffic.api_port, true}});
  }
  return probes;
}

bool is_ufw_table(const HostTable& table, bool v6) {
  return table.chains.contains(v6 ? "ufw6-user-input" : "ufw-user-input");
}

// Returns the commands that make `chain` accept the traffic of `range`.
std::vector<std::string> commands_for(const HostTable& table, const std::string& chain, Hook hook,
                                      const Prefix& range) {
  const std::string cidr = network_of(range).to_string();
  const bool v6 = range.address.v6;
  if (table.name == "firewalld") {
    return {"firewall-cmd --permanent --zone=trusted --add-source=" + cidr};
  }
  const bool ufw = is_ufw_table(table, v6);
  const bool inet = table.family == nft::Family::inet;
  const char* ip = v6 ? "ip6" : "ip";
  const auto command = [&](bool source) {
    if (ufw) {
      return fmt::format("ufw {}prepend allow {} {}", hook == Hook::forward ? "route " : "",
                         source ? "from" : "to", cidr);
    }
    if (is_iptables_chain(table, chain)) {
      return fmt::format("{} -I {} {} {} -j ACCEPT", iptables_name(v6), chain, source ? "-s" : "-d",
                         cidr);
    }
    return fmt::format("nft insert rule {} {} {} {} {} {} accept", inet ? "inet" : ip, table.name,
                       chain, ip, source ? "saddr" : "daddr", cidr);
  };
  if (hook == Hook::input) return {command(true)};
  return {command(true), command(false)};
}

void add_unique(std::vector<std::string>& list, std::string item) {
  if (std::ranges::find(list, item) == list.end()) list.push_back(std::move(item));
}

// Returns the command that makes the input chain `chain` accept `port` from any address.
std::string command_to_open(const HostTable& table, const std::string& chain, Port port, bool v6) {
  const char* protocol = port.udp ? "udp" : "tcp";
  if (table.name == "firewalld") {
    return fmt::format("firewall-cmd --permanent --add-port={}/{}", port.number, protocol);
  }
  if (is_ufw_table(table, v6)) return fmt::format("ufw prepend allow {}/{}", port.number, protocol);
  if (is_iptables_chain(table, chain)) {
    return fmt::format("{} -I {} -p {} --dport {} -j ACCEPT", iptables_name(v6), chain, protocol,
                       port.number);
  }
  const char* family = table.family == nft::Family::inet ? "inet" : v6 ? "ip6" : "ip";
  return fmt::format("nft insert rule {} {} {} {} dport {} accept", family, table.name, chain,
                     protocol, port.number);
}

// What is blocked, by which chains, and the commands that allow it.
class Blocked {
 public:
  void add(std::string destination_name, std::string chain,
           const std::vector<std::string>& commands) {
    add_unique(destinations_, std::move(destination_name));
    add_unique(chains_, std::move(chain));
    for (const std::string& command : commands) add_unique(commands_, command);
  }

  Report report(const char* senders, std::size_t rules) const {
    if (destinations_.empty()) return {"", "", rules};
    const auto is_firewalld = [](const std::string& c) { return c.starts_with("firewall-cmd"); };
    const bool reload = std::ranges::any_of(commands_, is_firewalld);
    return {fmt::format("the host firewall blocks traffic from {} to {} (chain {})", senders,
                        join(destinations_, ", "), join(chains_, ", ")),
            join(commands_, " && ") + (reload ? " && firewall-cmd --reload" : ""), rules};
  }

 private:
  std::vector<std::string> destinations_, chains_, commands_;
};

void inspect_ports_in_chain(netlink::Socket& socket, const HostTable& table,
                            const std::string& name, const NodeTraffic& traffic, Packet packet,
                            Blocked& blocked) {
  const bool v6 = packet.source.v6;
  if (table.family != nft::Family::inet && table.family != nft::ip_header(v6).family) return;
  for (const Port port : traffic.ports) {
    packet.protocol = port.udp ? IPPROTO_UDP : IPPROTO_TCP;
    packet.port = port.number;
    if (evaluate(socket, table, table.chains.at(name), packet) == Decision::accept) continue;
    blocked.add(
        fmt::format("{} port {}", port.udp ? "UDP" : "TCP", port.number), table.name + "/" + name,
        traffic.any_source ? std::vector<std::string>(1, command_to_open(table, name, port, v6))
                           : commands_for(table, name, Hook::input, host_prefix(packet.source)));
  }
}

class Inspection {
 public:
  Inspection(netlink::Socket& socket, const PodTraffic& traffic, bool configure)
      : socket_(socket), traffic_(traffic), configure_(configure) {}

  void add(const HostTable& table) {
    for (const auto& [name, chain] : table.chains) {
      rules_ += chain.rules.size();
      for (const Prefix& cidr : traffic_.cluster_cidr.list) {
        const nft::Family family = nft::ip_header(cidr.address.v6).family;
        if (!chain.hook || (table.family != nft::Family::inet && table.family != family)) continue;
        add_chain(table, name, cidr);
      }
    }
  }

  Report report() const { return blocked_.report("pods", rules_); }

 private:
  void add_chain(const HostTable& table, const std::string& name, const Prefix& cidr) {
    const HostChain& chain = table.chains.at(name);
    std::vector<Probe> probes = probes_for(traffic_, cidr);
    if (!tunnel_probes_) tunnel_probes_ = tunnel_probes();
    for (const Probe& probe : *tunnel_probes_) {
      if (probe.packet.source.v6 == cidr.address.v6) probes.push_back(probe);
    }
    std::optional<Result<void>> allowed;
    for (const Probe& probe : probes) {
      const Hook hook = probe.packet.hook;
      if (chain.hook != static_cast<std::uint32_t>(hook)) continue;
      const Decision decision = evaluate(socket_, table, chain, probe.packet);
      if (decision == Decision::accept) continue;
      if (decision == Decision::drop_by_policy && hook == Hook::forward &&
          is_iptables_chain(table, name)) {
        if (!allowed) {
          allowed.emplace(configure_ ? allow_forwarding(Backend::nft, traffic_, cidr)
                                     : Result<void>());
        }
        if (*allowed) continue;
        log::debug("network", "failed to add iptables rules", {{"error", allowed->error()}});
      }
      if (probe.destination_name == nullptr) continue;
      blocked_.add(probe.destination_name, table.name + "/" + name,
                   commands_for(table, name, hook, probe.source.value_or(cidr)));
    }
  }

  netlink::Socket& socket_;
  const PodTraffic& traffic_;
  bool configure_;
  Blocked blocked_;
  std::optional<std::vector<Probe>> tunnel_probes_;  // read when first needed
  std::size_t rules_ = 0;
};

Result<Report> run_inspection(const PodTraffic& traffic, bool configure) {
  SKIFF_TRY(const auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  SKIFF_TRY(const auto tables, read_host_tables(*socket));
  Inspection inspection(*socket, traffic, configure);
  for (const HostTable& table : tables) inspection.add(table);
  return inspection.report();
}

}  // namespace

Result<Report> inspect(const PodTraffic& traffic) { return run_inspection(traffic, false); }
Result<Report> configure(const PodTraffic& traffic) { return run_inspection(traffic, true); }

Result<Report> inspect_ports(const NodeTraffic& traffic) {
  SKIFF_TRY(const auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  SKIFF_TRY(const auto tables, read_host_tables(*socket));
  if (tables.empty()) return Report();
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const auto routes, route.routes());
  const auto packets =
      packets_from(route, routes, {traffic.sources.begin(), traffic.sources.end()});
  Blocked blocked;
  std::size_t rules = 0;
  for (const HostTable& table : tables) {
    for (const auto& [name, chain] : table.chains) {
      rules += chain.rules.size();
      if (chain.hook != static_cast<std::uint32_t>(Hook::input)) continue;
      for (const Packet& packet : packets) {
        inspect_ports_in_chain(*socket, table, name, traffic, packet, blocked);
      }
    }
  }
  return blocked.report(traffic.any_source ? "other machines" : "other nodes", rules);
}

Result<void> configure_legacy(const PodTraffic& traffic) {
  for (const Prefix& cidr : traffic.cluster_cidr.list) {
    if (!uses_legacy_filter(cidr.address.v6)) continue;
    SKIFF_CHECK(allow_forwarding(Backend::legacy, traffic, cidr));
  }
  return {};
}

Result<void> remove_rules() {
  for (const Backend backend : {Backend::nft, Backend::legacy}) {
    for (const bool v6 : {false, true}) {
      // Listing would load the legacy tables.
      if (backend == Backend::legacy && !uses_legacy_filter(v6)) continue;
      const auto listed = iptables(backend, v6, "-S FORWARD");
      if (!listed) continue;  // without a working iptables, no rules were added
      for (const std::string& line : own_rules(*listed)) {
        SKIFF_CHECK(iptables(backend, v6, "-D" + line.substr(2)));
      }
    }
  }
  return {};
}

}  // namespace skiff::firewall
