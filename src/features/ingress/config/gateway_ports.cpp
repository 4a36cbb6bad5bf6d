#include "config/gateway_ports.hpp"

#include <fmt/format.h>

#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

constexpr std::string_view kOwnPortReason = "Port";  // followed by the number

// It names all that the listener claims, so a changed listener differs from its record.
Condition shared_port_record(const PlannedListener& l) {
  return {kSharedPortCondition, true, "Claimed",
          fmt::format("The nodes' addresses serve {} on port {} for {}", l.spec.protocol(),
                      l.port(), l.host().empty() ? "all hosts" : l.host())};
}

api::metav1::Condition recorded_condition(const PlannedListener& l, std::string_view type) {
  const auto status = l.owner.status().listeners().find_if(
      [&](gatewayv1::ListenerStatus entry) { return entry.name() == l.spec.name(); });
  return status.conditions().find_if([&](api::metav1::Condition c) { return c.type() == type; });
}

// 0 if there is none.
std::uint16_t recorded_own_port(const PlannedListener& l) {
  const std::string_view reason = recorded_condition(l, kOwnPortCondition).reason();
  if (!reason.starts_with(kOwnPortReason)) return 0;
  return parse_integer<std::uint16_t>(reason.substr(kOwnPortReason.size())).value_or(0);
}

// "*.shop.example" becomes "elpmaxe.pohs.", which is a prefix of all that it matches.
std::string reversed_host(std::string_view host) {
  if (host.starts_with('*')) host.remove_prefix(1);
  return {host.rbegin(), host.rend()};
}

// Another Gateway than `own` with a host that overlaps with `key`, or null.
const PlannedGateway* find_overlap(const std::map<std::string, const PlannedGateway*>& hosts,
                                   const std::string& key, const PlannedGateway* own) {
  const auto is_wildcard = [](std::string_view k) { return k.empty() || k.ends_with('.'); };
  for (std::size_t size = 0; size <= key.size(); ++size) {
    if (size < key.size() && !is_wildcard(std::string_view(key).substr(0, size))) continue;
    const auto found = hosts.find(key.substr(0, size));
    if (found != hosts.end() && found->second != own) return found->second;
  }
  if (!is_wildcard(key)) return nullptr;
  for (auto at = hosts.lower_bound(key); at != hosts.end() && at->first.starts_with(key); ++at) {
    if (at->second != own) return at->second;
  }
  return nullptr;
}

bool needs_port(const PlannedListener& l) { return l.state != PlannedListener::State::rejected; }

void close_listener(PlannedListener& l, const std::string& message) {
  l.state = PlannedListener::State::invalid;
  for (Condition& c : l.result.conditions) {
    if (c.type == "Accepted") c = {c.type, false, "PortUnavailable", message};
    if (c.type == "Programmed") c = {c.type, false, "Pending", message};
  }
}

}  // namespace

std::vector<std::string> port_records(gatewayv1::GatewayStatus status) {
  std::vector<std::string> out;
  for (const auto listener : status.listeners()) {
    for (const auto c : listener.conditions()) {
      if (c.type() != kSharedPortCondition && c.type() != kOwnPortCondition) continue;
      out.push_back(listener.name() + " " + c.reason() + " " + c.message());
    }
  }
  return out;
}

PortAssigner::PortAssigner(WebPorts web_ports, bool allocates)
    : web_ports_(web_ports), allocates_(allocates), own_shares_(0, Shares::WhenLargest::refuse) {
  take_number(web_ports.http);
  take_number(web_ports.https);
  own_shares_.set_capacity(kOwnPortCount - own_.size());
}

std::string PortAssigner::claim_shared_port(PlannedListener& l) {
  if (!l.gateway->result.requested_address.empty()) return "The Gateway requests an address";
  const std::uint16_t number = l.port() == 80    ? web_ports_.http
                               : l.port() == 443 ? web_ports_.https
                                                 : l.port();
  if (is_own_port(number) || number == (l.tls ? web_ports_.http : web_ports_.https)) {
    return "The nodes reserve this port for another protocol or purpose";
  }
  SharedPort& port = shared_[number];
  const std::string key = reversed_host(l.host());
  const PlannedGateway* other = !port.hosts.empty() && port.tls != l.tls
                                    ? port.hosts.begin()->second
                                    : find_overlap(port.hosts, key, l.gateway);
  if (other != nullptr || !port.hosts.emplace(key, l.gateway).second) {
    return "The Gateway " + (other ? other : l.gateway)->object.key().to_string() +
           " has this port of the nodes for an overlapping hostname or another protocol";
  }
  port.tls = l.tls;
  l.shared_port = number;
  return "";
}

void PortAssigner::acquire_own_port(PlannedGateway& gateway, std::uint16_t port) {
  Shares::Lease lease = own_shares_.acquire(gateway.object.ns());
  if (!lease) {
    gateway.result.lacks_own_ports = true;
    return;
  }
  gateway.result.own_ports[port] = 0;
  auto& holders = holders_[gateway.object.ns()];
  holders.emplace_back(&gateway, port);
  lease.on_revoked([&holders] {
    const auto [loser, lost] = holders.back();
    holders.pop_back();
    loser->result.own_ports.erase(lost);
    loser->result.lacks_own_ports = true;
  });
  leases_.push_back(std::move(lease));
}

bool PortAssigner::take_number(std::uint16_t own) {
  return is_own_port(own) && own_.insert(own).second;
}

// The search starts at a different port for each Gateway, so that a released port is seldom reused
// while clients still connect to it.
std::uint16_t PortAssigner::allocate_number(const PlannedGateway& gateway) {
  const std::size_t start = fnv1a_64(gateway.object.uid()) % kOwnPortCount;
  for (std::size_t i = 0; i < kOwnPortCount && own_.size() < kOwnPortCount; ++i) {
    const auto own = static_cast<std::uint16_t>(kFirstOwnPort + (start + i) % kOwnPortCount);
    if (take_number(own)) return own;
  }
  return 0;
}

void PortAssigner::keep_recorded(PlannedGateway& gateway) {
  for (PlannedListener& l : gateway.listeners) {
    if (!needs_port(l)) continue;
    if (recorded_condition(l, kSharedPortCondition).message() == shared_port_record(l).message) {
      claim_shared_port(l);
    }
    const std::uint16_t own = recorded_own_port(l);
    if (!gateway.result.own_ports.contains(l.port()) && take_number(own)) {
      acquire_own_port(gateway, l.port());  // there is a lease for each number
      gateway.result.own_ports[l.port()] = own;
    }
  }
}

void PortAssigner::request(PlannedGateway& gateway) {
  GatewayResult& result = gateway.result;
  result.on_nodes = !gateway.rejection;
  for (PlannedListener& l : gateway.listeners) {
    if (!needs_port(l)) continue;
    std::string refusal = l.shared_port != 0 ? "" : claim_shared_port(l);
    result.on_nodes = result.on_nodes && refusal.empty();
    l.result.conditions.push_back(
        refusal.empty() ? shared_port_record(l)
                        : Condition{kSharedPortCondition, false, "Unavailable", refusal});
  }
  // Clients may use an existing Service, so it stays. Infrastructure metadata asks for one.
  const auto infrastructure = gateway.object.spec().infrastructure();
  const bool needs_service = !result.on_nodes || !result.own_ports.empty() ||
                             !infrastructure.labels().empty() ||
                             !infrastructure.annotations().empty();
  if (!needs_service || !allocates_) return;
  for (const PlannedListener& l : gateway.listeners) {
    if (needs_port(l) && !result.own_ports.contains(l.port())) acquire_own_port(gateway, l.port());
  }
}

void PortAssigner::assign(PlannedGateway& gateway) {
  GatewayResult& result = gateway.result;
  for (auto& [port, own] : result.own_ports) {
    if (own == 0) own = allocate_number(gateway);
  }
  std::erase_if(result.own_ports, [](const auto& entry) { return entry.second == 0; });
  for (PlannedListener& l : gateway.listeners) {
    if (!needs_port(l)) continue;
    if (const auto own = result.own_ports.find(l.port()); own != result.own_ports.end()) {
      l.own_port = own->second;
      l.result.conditions.push_back(
          {kOwnPortCondition, true, fmt::format("{}{}", kOwnPortReason, l.own_port),
           fmt::format("The Gateway's Service leads to port {} of the nodes", l.own_port)});
    }
    l.result.proxy_port = result.on_nodes ? l.port() : l.own_port;
    if (l.result.proxy_port == 0 && allocates_) {
      close_listener(l, "Too few ports are left for Gateways with a Service in this namespace");
    }
  }
}

}  // namespace skiff::ingress
