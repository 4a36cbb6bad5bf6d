// A network namespace that holds the Service IPs for the userspace proxy, reached through the link
// "veth-skiff-svc". It keeps Service ports apart from the node's, so host programs neither conflict
// with Services nor answer on their addresses.
//
// The kernel removes it when the last descriptor is closed, however skiff exits.
#pragma once

#include <memory>
#include <set>
#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::proxy {

// Every call blocks.
class ServiceNamespace {
 public:
  // Replaces the link of an earlier run. Errors: forbidden without CAP_SYS_ADMIN and
  // CAP_NET_ADMIN.
  static Result<std::unique_ptr<ServiceNamespace>> make(bool v4, bool v6);
  ServiceNamespace(const ServiceNamespace&) = delete;
  ServiceNamespace& operator=(const ServiceNamespace&) = delete;

  // Assigns exactly these addresses.
  Result<void> set_addresses(const std::set<netlink::IpAddress>& addresses);
  // Returns what another program has changed about the link and its routes, or "".
  std::string drift() const;
  // Replaces the link. Sockets stay open, and work again after the next set_addresses().
  Result<void> reconnect();
  // Returns true once the link forwards packets, shortly after make().
  bool link_running() const;
  // For netlink::in_netns.
  std::string path() const;
  // The source addresses of the node's own packets, as seen inside the namespace.
  static netlink::Ranges node();

 private:
  ServiceNamespace(int fd, bool v4, bool v6) : fd_(fd), v4_(v4), v6_(v6) {}
  Result<void> change_address(netlink::Route& inside, netlink::Route& outside,
                              const netlink::IpAddress& address, bool assigned) const;

  UniqueFd fd_;
  bool v4_, v6_;
  int outer_ = 0, inner_ = 0;  // the link's ends
  std::set<netlink::IpAddress> assigned_;
};

}  // namespace skiff::proxy
