#include "sysctls.hpp"

#include "skiff/base/log.hpp"
#include "skiff/linux/host_changes.hpp"

namespace skiff::proxy {

std::vector<std::string> apply_sysctls(bool localnet, bool log_errors) {
  // Packets that conntrack considers invalid are not translated back, and the receiver resets the
  // connection. This affects out-of-window packets and connections half-closed for a minute.
  // Failure to set these is not fatal.
  const sys::Sysctl conntrack[] = {{"net/netfilter/nf_conntrack_tcp_be_liberal", "1"},
                                   {"net/netfilter/nf_conntrack_tcp_timeout_close_wait", "3600"}};
  std::vector<std::string> changed;
  for (const sys::Sysctl& s : conntrack) {
    if (s.differs() && sys::set_host_sysctl(s)) changed.push_back(s.name);
  }
  const sys::Sysctl loopback{sys::kRouteLocalnet, "1"};
  if (!localnet || !loopback.differs()) return changed;
  const Result<void> set = sys::set_host_sysctl(loopback);
  if (set) changed.push_back(loopback.name);
  if (!set && log_errors) {
    log::warn("proxy", "failed to enable NodePorts on 127.0.0.1", {{"error", set.error()}});
  }
  return changed;
}

}  // namespace skiff::proxy
