#include "sysctls.hpp"

#include <unistd.h>

#include <algorithm>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/host_changes.hpp"

namespace skiff::proxy {
namespace {

constexpr const char* kConntrackMax = "net/netfilter/nf_conntrack_max";
constexpr const char* kConntrackBuckets = "net/netfilter/nf_conntrack_buckets";

std::int64_t read_limit(const std::string& name) {
  const std::string text = files::read_or_empty("/proc/sys/" + name);
  return parse_integer(trim(text)).value_or(0);
}

}  // namespace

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

std::int64_t conntrack_entries(const Options& options, std::int64_t cores) {
  if (options.conntrack_max_per_core == 0) return 0;
  constexpr std::int64_t kMaxScaled = 1'048'576;
  const std::int64_t scaled = std::min(options.conntrack_max_per_core * cores, kMaxScaled);
  return std::min<std::int64_t>(std::max(scaled, options.conntrack_min), INT32_MAX);
}

std::vector<sys::Sysctl> conntrack_sysctls(const ConntrackLimits& current, std::int64_t entries) {
  constexpr std::int64_t kEntriesPerBucket = 4;
  std::vector<sys::Sysctl> out;
  if (!current.initial_namespace || current.entries >= entries) return out;
  out.push_back({kConntrackMax, fmt::to_string(entries)});
  const std::int64_t buckets = entries / kEntriesPerBucket;
  if (current.buckets < buckets) out.push_back({kConntrackBuckets, fmt::to_string(buckets)});
  return out;
}

void configure_conntrack(std::int64_t entries) {
  if (entries == 0) return;
  // A user namespace may not be allowed to set it.
  const sys::Sysctl timeout{"net/netfilter/nf_conntrack_tcp_timeout_established", "86400"};
  if (timeout.differs()) (void)sys::set_host_sysctl(timeout);
  // Only the initial network namespace has this sysctl. Older kernels would let any other change
  // the limits of the whole host.
  const bool initial = ::access("/proc/sys/net/core/netdev_max_backlog", F_OK) == 0;
  const std::vector<sys::Sysctl> wanted = conntrack_sysctls(
      {read_limit(kConntrackMax), read_limit(kConntrackBuckets), initial}, entries);
  for (const sys::Sysctl& s : wanted) {
    const Result<void> set = sys::set_host_sysctl(s);
    if (!set) log::warn("proxy", "failed to size the conntrack table", {{"error", set.error()}});
  }
}

}  // namespace skiff::proxy
