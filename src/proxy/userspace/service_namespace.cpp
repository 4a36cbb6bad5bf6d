#include "userspace/service_namespace.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <thread>
#include <vector>

namespace skiff::proxy {

using netlink::IpAddress;
using netlink::Prefix;
using netlink::Route;
using netlink::RouteEntry;

namespace {

constexpr const char* kOuter = "skiff-services";
constexpr const char* kInner = "eth0";

// The link's own network: the node has its first address, the namespace the second. Neither leaves
// the machine.
Prefix link_range(bool v6) {
  return v6 ? *Prefix::parse("fd73:6b69:6666::/126") : *Prefix::parse("169.254.43.0/30");
}

Prefix end_of(bool v6, std::uint64_t which) {
  const Prefix range = link_range(v6);
  return {netlink::nth_address(range, which), range.length};
}

Prefix alone(const IpAddress& a) { return {a, static_cast<std::uint8_t>(a.v6 ? 128 : 32)}; }

Result<void> up(Route& route, int link) {
  netlink::LinkChange change;
  change.up = true;
  return route.change_link(link, change);
}

// Only the addresses that it is given, and at once.
Result<void> prepare_v6(const std::string& link) {
  const std::string base = "net/ipv6/conf/" + link;
  SKIFF_CHECK(netlink::write_sysctl(base + "/disable_ipv6", "0"));
  SKIFF_CHECK(netlink::write_sysctl(base + "/accept_ra", "0"));
  return netlink::write_sysctl(base + "/accept_dad", "0");
}

}  // namespace

netlink::Ranges ServiceNamespace::node() {
  netlink::Ranges ranges;
  for (const bool v6 : {false, true}) ranges.list.push_back(alone(end_of(v6, 1).address));
  return ranges;
}

Result<std::unique_ptr<ServiceNamespace>> ServiceNamespace::make(bool v4, bool v6) {
  int fd = -1, number = 0;
  std::thread([&] {
    if (::unshare(CLONE_NEWNET) == 0) {
      fd = ::open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
    }
    if (fd < 0) number = errno;
  }).join();
  if (fd < 0) return errno_error(number, "failed to create a network namespace for services");
  std::unique_ptr<ServiceNamespace> space(new ServiceNamespace(fd, v4, v6));
  SKIFF_CHECK(space->reconnect());
  return space;
}

bool ServiceNamespace::passes() const {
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
    if (!(v6 ? v6_ : v4_) || std::ranges::count(*addresses, end_of(v6, 1)) > 0) continue;
    return "address " + end_of(v6, 1).to_string() + " is missing";
  }
  std::set<IpAddress> unrouted = held_;
  for (const RouteEntry& r : *routes) {
    if (r.destination) unrouted.erase(r.destination->address);
  }
  return unrouted.empty() ? "" : "the route to " + unrouted.begin()->to_string() + " is missing";
}

Result<void> ServiceNamespace::reconnect() {
  held_.clear();
  SKIFF_TRY(Route outside, Route::open());
  if (const auto former = outside.link(kOuter)) {
    SKIFF_CHECK(outside.delete_link(former->index));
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
  SKIFF_CHECK(up(inside, 1));
  SKIFF_CHECK(up(inside, inner_));
  SKIFF_CHECK(up(outside, outer_));
  for (const bool family : {false, true}) {
    if (!(family ? v6_ : v4_)) continue;
    SKIFF_CHECK(outside.add_address(outer_, end_of(family, 1)));
    SKIFF_CHECK(inside.add_address(inner_, end_of(family, 2)));
    RouteEntry back;
    back.gateway = end_of(family, 1).address;
    back.interface = inner_;
    SKIFF_CHECK(inside.add_route(back));
  }
  return {};
}

Result<void> ServiceNamespace::change(Route& inside, Route& outside, const IpAddress& address,
                                      bool held) const {
  RouteEntry there;
  there.destination = alone(address);
  there.gateway = end_of(address.v6, 2).address;
  there.interface = outer_;
  there.source = end_of(address.v6, 1).address;
  if (held) {
    SKIFF_CHECK(inside.add_address(inner_, alone(address)));
    return outside.add_route(there);
  }
  SKIFF_CHECK(outside.delete_route(there));
  return inside.delete_address(inner_, alone(address));
}

Result<void> ServiceNamespace::hold(const std::set<IpAddress>& addresses) {
  if (addresses == held_) return {};
  SKIFF_TRY(Route inside, Route::open(path()));
  SKIFF_TRY(Route outside, Route::open());
  std::vector<IpAddress> leaving;
  for (const IpAddress& a : held_) {
    if (!addresses.contains(a)) leaving.push_back(a);
  }
  for (const IpAddress& a : leaving) {
    held_.erase(a);
    SKIFF_CHECK(change(inside, outside, a, false));
  }
  for (const IpAddress& a : addresses) {
    if (held_.contains(a)) continue;
    SKIFF_CHECK(change(inside, outside, a, true));
    held_.insert(a);
  }
  return {};
}

}  // namespace skiff::proxy
