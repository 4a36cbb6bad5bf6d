#include "userspace/service_namespace.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <thread>

namespace skiff::proxy {

using netlink::IpAddress;
using netlink::Prefix;
using netlink::Route;
using netlink::RouteEntry;

namespace {

constexpr const char* kOuter = "veth-skiff-svc";
constexpr const char* kInner = "eth0";

// The link's own network: the node has its first host address, the namespace the second. Neither
// leaves the machine.
Prefix link_range(bool v6) {
  return v6 ? *Prefix::parse("fd73:6b69:6666::/126") : *Prefix::parse("169.254.43.0/30");
}

Prefix link_address(bool v6, std::uint64_t which) {
  const Prefix range = link_range(v6);
  return {netlink::nth_address(range, which), range.length};
}

// Enables IPv6 without autoconfiguration and without the delay of duplicate address detection.
Result<void> prepare_v6(const std::string& link) {
  const std::string base = "net/ipv6/conf/" + link;
  SKIFF_CHECK(netlink::write_sysctl(base + "/disable_ipv6", "0"));
  SKIFF_CHECK(netlink::write_sysctl(base + "/accept_ra", "0"));
  return netlink::write_sysctl(base + "/accept_dad", "0");
}

}  // namespace

netlink::Ranges ServiceNamespace::node() {
  netlink::Ranges ranges;
  for (const bool v6 : {false, true})
    ranges.list.push_back(host_prefix(link_address(v6, 1).address));
  return ranges;
}

Result<std::unique_ptr<ServiceNamespace>> ServiceNamespace::make(bool v4, bool v6) {
  int fd = -1, error_number = 0;
  std::thread([&] {
    if (::unshare(CLONE_NEWNET) == 0) {
      fd = ::open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
    }
    if (fd < 0) error_number = errno;
  }).join();
  if (fd < 0) return errno_error(error_number, "failed to create a network namespace for services");
  std::unique_ptr<ServiceNamespace> netns(new ServiceNamespace(fd, v4, v6));
  SKIFF_CHECK(netns->reconnect());
  return netns;
}

bool ServiceNamespace::link_running() const {
  auto outside = Route::open();
  auto inside = Route::open(path());
  if (!outside || !inside) return true;
  const auto outer = outside->link(kOuter);
  const auto inner = inside->link(kInner);
  return !outer || !inner || (outer->running && inner->running);
}

std::string ServiceNamespace::path() const { return fmt::format("/proc/self/fd/{}", fd_.get()); }

std::string ServiceNamespace::drift() const {
  auto outside = Route::open();
  if (!outside) return "";
  const auto link = outside->link(kOuter);
  if (!link && link.error().code != Code::not_found) return "";
  if (!link || link->index != outer_ || !link->up)
    return std::string(kOuter) + " is missing or down";
  const auto addresses = outside->addresses(outer_);
  const auto routes = outside->routes();
  if (!addresses || !routes) return "";
  for (const bool v6 : {false, true}) {
    if (!(v6 ? v6_ : v4_) || std::ranges::count(*addresses, link_address(v6, 1)) > 0) continue;
    return "address " + link_address(v6, 1).to_string() + " is missing";
  }
  std::set<IpAddress> unrouted = assigned_;
  for (const RouteEntry& r : *routes) {
    if (r.destination) unrouted.erase(r.destination->address);
  }
  return unrouted.empty() ? "" : "the route to " + unrouted.begin()->to_string() + " is missing";
}

Result<void> ServiceNamespace::reconnect() {
  assigned_.clear();
  SKIFF_TRY(Route outside, Route::open());
  if (const auto existing = outside.link(kOuter)) {
    SKIFF_CHECK(outside.delete_link(existing->index));
  }
  netlink::VethPair pair;
  pair.name = kOuter;
  pair.peer_name = kInner;
  pair.peer_netns = fd_.get();
  SKIFF_CHECK(outside.add_veth(pair));
  SKIFF_TRY(const auto outer, outside.link(kOuter));
  SKIFF_TRY(Route inside, Route::open(path()));
  SKIFF_TRY(const auto inner, inside.link(kInner));
  outer_ = outer.index;
  inner_ = inner.index;
  if (v6_) {
    SKIFF_CHECK(prepare_v6(kOuter));
    SKIFF_CHECK(netlink::in_netns(path(), [] { return prepare_v6(kInner); }));
  }
  SKIFF_CHECK(inside.change_link(1, {.up = true}));
  SKIFF_CHECK(inside.change_link(inner_, {.up = true}));
  SKIFF_CHECK(outside.change_link(outer_, {.up = true}));
  for (const bool v6 : {false, true}) {
    if (!(v6 ? v6_ : v4_)) continue;
    SKIFF_CHECK(outside.add_address(outer_, link_address(v6, 1)));
    SKIFF_CHECK(inside.add_address(inner_, link_address(v6, 2)));
    SKIFF_CHECK(
        inside.add_route(RouteEntry{.gateway = link_address(v6, 1).address, .interface = inner_}));
  }
  return {};
}

Result<void> ServiceNamespace::change_address(Route& inside, Route& outside,
                                              const IpAddress& address, bool assigned) const {
  RouteEntry route;
  route.destination = host_prefix(address);
  route.gateway = link_address(address.v6, 2).address;
  route.interface = outer_;
  route.source = link_address(address.v6, 1).address;
  if (assigned) {
    SKIFF_CHECK(inside.add_address(inner_, host_prefix(address)));
    return outside.add_route(route);
  }
  SKIFF_CHECK(outside.delete_route(route));
  return inside.delete_address(inner_, host_prefix(address));
}

Result<void> ServiceNamespace::set_addresses(const std::set<IpAddress>& addresses) {
  if (addresses == assigned_) return {};
  SKIFF_TRY(Route inside, Route::open(path()));
  SKIFF_TRY(Route outside, Route::open());
  for (const IpAddress& a : std::set(assigned_)) {
    if (addresses.contains(a)) continue;
    assigned_.erase(a);
    SKIFF_CHECK(change_address(inside, outside, a, false));
  }
  for (const IpAddress& a : addresses) {
    if (assigned_.contains(a)) continue;
    SKIFF_CHECK(change_address(inside, outside, a, true));
    assigned_.insert(a);
  }
  return {};
}

}  // namespace skiff::proxy
