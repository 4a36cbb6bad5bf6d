// The kernel settings that the Service proxy needs.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/linux/sysctl.hpp"
#include "skiff/node/proxy/proxy.hpp"

namespace skiff::proxy {

// Sets the proxy's sysctls and returns the names of those that changed. `localnet` requires the
// IPv4 table, which guards 127.0.0.0/8.
std::vector<std::string> apply_sysctls(bool localnet, bool log_errors);

// The number of conntrack entries that the options ask for; 0: any. Pure.
std::int64_t conntrack_entries(const Options& options, std::int64_t cores);

struct ConntrackLimits {
  std::int64_t entries = 0, buckets = 0;
  bool initial_namespace =
      false;  // elsewhere, these limits belong to the host and stay as they are
};
// The sysctls that make room for `entries`. They never lower a limit. Pure.
std::vector<sys::Sysctl> conntrack_sysctls(const ConntrackLimits& current, std::int64_t entries);
// Sets them, and kube-proxy's timeout for idle TCP connections, unless `entries` is 0. Logs
// failures.
void configure_conntrack(std::int64_t entries);

}  // namespace skiff::proxy
