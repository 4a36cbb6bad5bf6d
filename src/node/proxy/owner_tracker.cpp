#include "owner_tracker.hpp"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <array>
#include <charconv>
#include <fstream>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::proxy {
namespace {

// An index of Services by cluster IP, by node_port_key(), and by kHasExternalAddress.
constexpr const char* kByFrontend = "proxy-frontend";
constexpr const char* kHasExternalAddress = "external";

std::string node_port_key(Protocol protocol, std::int64_t port) {
  return fmt::format("{}/{}", name_of(protocol), port);
}

bool has_external_address(corev1::Service service) {
  return !service.spec().external_ips().empty() ||
         !service.status().load_balancer().ingress().empty();
}

std::vector<std::string> frontend_keys(corev1::Service service) {
  std::vector<std::string> keys;
  if (has_external_address(service)) keys.emplace_back(kHasExternalAddress);
  for (const auto& text : service.spec().cluster_ips()) {
    if (const auto address = IpAddress::parse(text)) keys.push_back(address->to_string());
  }
  for (const auto port : service.spec().ports()) {
    const auto protocol = protocol_of(port.protocol());
    if (protocol && port.node_port() != 0)
      keys.push_back(node_port_key(*protocol, port.node_port()));
  }
  return keys;
}

std::vector<HostPort> all_host_ports(corev1::Pod pod) {
  std::vector<HostPort> ports = host_ports(pod, false);
  for (const HostPort& port : host_ports(pod, true)) ports.push_back(port);
  return ports;
}

// "0100007F:0016": the address as 32-bit words in the host's byte order, and the port.
Result<Target> parse_proc_socket(std::string_view text) {
  const auto hex = [](std::string_view digits) {
    std::uint32_t value = 0;
    std::from_chars(digits.data(), digits.data() + digits.size(), value, 16);
    return value;
  };
  const std::string_view digits = next_token(text, ':');
  std::array<std::uint32_t, 4> words{};
  for (std::size_t i = 0; i < std::min(digits.size() / 8, words.size()); ++i)
    words[i] = hex(digits.substr(i * 8, 8));
  std::array<char, INET6_ADDRSTRLEN> name{};
  ::inet_ntop(digits.size() == 8 ? AF_INET : AF_INET6, words.data(), name.data(), INET6_ADDRSTRLEN);
  SKIFF_TRY(const IpAddress address, IpAddress::parse(name.data()));
  return Target{address, static_cast<std::uint16_t>(hex(text))};
}

// Only those of root or on privileged ports: any local user could otherwise take a Service's port.
std::set<Target> read_host_listeners() {
  constexpr std::size_t kLocal = 1, kState = 3, kUid = 7;  // columns
  constexpr std::string_view kListening = "0A";
  std::set<Target> out;
  for (const char* path : {"/proc/thread-self/net/tcp", "/proc/thread-self/net/tcp6"}) {
    std::ifstream table(path);  // not read whole, because all connections follow the listeners
    std::string line;
    std::getline(table, line);  // the heading
    while (std::getline(table, line)) {
      const auto fields = split_nonempty(line, " ");
      if (fields.size() <= kUid || fields[kState] != kListening) break;
      const Result<Target> local = parse_proc_socket(fields[kLocal]);
      if (local && (local->port < IPPORT_RESERVED || fields[kUid] == "0")) out.insert(*local);
    }
  }
  return out;
}

}  // namespace

OwnerTracker::OwnerTracker(Env env, const Options& options,
                           client::TypedInformer<corev1::Service> services,
                           client::TypedInformer<discoveryv1::EndpointSlice> slices,
                           client::TypedInformer<corev1::Pod> pods)
    : env_(std::move(env)), options_(options), services_(services), pods_(pods) {
  services.add_index(kByFrontend, &frontend_keys);
  services.add_handler([this](const auto&, const auto&) { changed_ = true; });
  pods.add_handler([this](const auto& before, const auto& now) {
    changed_ = changed_ || all_host_ports(*before) != all_host_ports(*now);
  });
  slices.add_handler([this](const auto&, const auto& now) {
    if (!now || now->ns() != "default" || now->name() != "kubernetes") return;
    apiservers_.clear();
    for (const auto endpoint : now->endpoints()) {
      if (const auto address = IpAddress::parse(endpoint.addresses()[0]))
        apiservers_.insert({*address, static_cast<std::uint16_t>(now->ports()[0].port())});
    }
    changed_ = true;
  });
}

// The userspace proxy cannot bind a port that is in use, and its own sockets would count.
bool OwnerTracker::needs_listeners() const {
  return !options_.userspace && services_.count_by_index(kByFrontend, kHasExternalAddress) > 0;
}

Task<void> OwnerTracker::read_host() {
  auto addresses = co_await env_.blocking->run(&netlink::local_addresses);
  if (!addresses) {
    log::warn("proxy", "failed to read the host's addresses", {{"error", addresses.error()}});
    changed_ = true;
    co_return;
  }
  addresses_ = std::move(*addresses);
  // These cannot serve node ports.
  std::erase_if(addresses_,
                [](const IpAddress& a) { return a.v6_link_local() || (a.v6 && a.loopback()); });
  if (needs_listeners()) listeners_ = co_await env_.blocking->run(&read_host_listeners);
}

LocalNode OwnerTracker::apply(LocalNode node) const {
  node.host_ips = addresses_;
  node.cluster_cidr = options_.cluster_cidr;
  node.apiservers = apiservers_;
  if (!options_.node_port_ranges.empty()) node.node_port_ips.emplace();
  for (const IpAddress& a : addresses_) {
    if (std::ranges::any_of(options_.node_port_ranges,
                            [&](const Prefix& r) { return r.contains(a); }))
      node.node_port_ips->push_back(a);
  }
  node.owned = Owned();
  const auto check_address = [&](const IpAddress& a) {
    if (services_.count_by_index(kByFrontend, a.to_string()) > 0) node.owned.cluster_ips.insert(a);
  };
  const auto check_port = [&](Protocol protocol, std::uint16_t port) {
    if (services_.count_by_index(kByFrontend, node_port_key(protocol, port)) > 0)
      node.owned.node_ports.emplace(protocol, port);
    for (const Target& listener : listeners_) {
      if (listener.port == port) node.owned.listeners.insert(listener);
    }
  };
  for (const IpAddress& a : addresses_) check_address(a);
  for (const auto& service : services_.by_index(kByFrontend, kHasExternalAddress)) {
    std::set<IpAddress> on_host;
    const auto add = [&](std::string_view text) {
      const auto address = IpAddress::parse(text);
      if (address) check_address(*address);
      if (address && addresses_.contains(*address)) on_host.insert(*address);
    };
    for (const auto& text : service->spec().external_ips()) add(text);
    for (const auto entry : service->status().load_balancer().ingress()) add(entry.ip());
    // A change of `owned` recomputes all Services, and most load balancers have these.
    for (const IpAddress& a : node.internal_ips) on_host.erase(a);
    for (const auto port : service->spec().ports()) {
      const auto protocol = protocol_of(port.protocol());
      if (!protocol) continue;
      const auto number = static_cast<std::uint16_t>(port.port());
      check_port(*protocol, number);
      for (const IpAddress& a : on_host) node.owned.frontends.emplace(*protocol, Target{a, number});
    }
  }
  for (const auto& pod : pods_.all()) {
    for (const HostPort& port : all_host_ports(*pod)) {
      if (port.host_ip) check_address(*port.host_ip);
      check_port(port.protocol, port.port);
    }
  }
  return node;
}

}  // namespace skiff::proxy
