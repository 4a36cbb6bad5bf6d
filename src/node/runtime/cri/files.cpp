#include "cri/files.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include "skiff/api/quantity.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/file_tree.hpp"

namespace skiff::runtime {

std::string Layout::netns_prefix() const {
  return fmt::format("{}/cni-{:08x}-", netns_dir, fnv1a_32(state_dir));
}

std::string Layout::netns(const std::string& id) const {
  std::string rest = id;
  rest.resize(24, '0');
  return netns_prefix() + rest.insert(12, "-").insert(8, "-").insert(4, "-");
}

std::string qos_cgroup(const std::string& qos_class) {
  return qos_class == "guaranteed" ? "kubepods" : "kubepods/" + qos_class;
}

std::string pod_cgroup(const SandboxConfig& config) {
  return qos_cgroup(config.qos_class) + "/pod" + config.uid;
}

std::string container_cgroup(const SandboxConfig& config, const std::string& container_id) {
  return pod_cgroup(config) + "/" + container_id;
}

Result<void> set_qos_shares(sys::Cgroups& cgroups, std::uint64_t burstable,
                            std::uint64_t all_pods) {
  constexpr std::uint64_t kMinShares = 2, kMaxShares = 262'144;
  sys::CgroupLimits limits;
  limits.huge_pages = sys::huge_pages(sys::real_system());  // all of them
  for (const std::string qos : {"burstable", "besteffort"}) {
    limits.cpu_shares = std::clamp(qos == "burstable" ? burstable : 0, kMinShares, kMaxShares);
    SKIFF_CHECK(cgroups.create(qos_cgroup(qos)));
    SKIFF_CHECK(cgroups.set_limits(qos_cgroup(qos), limits));
  }
  if (all_pods == 0) return {};
  limits.cpu_shares = all_pods;
  return cgroups.set_limits("", limits);
}

Result<void> limit_kubepods(sys::Cgroups& cgroups, const Resources& resources) {
  const std::string group = qos_cgroup("guaranteed");
  sys::CgroupLimits limits = cgroup_limits(resources);
  // Without limits, only those of an earlier run have to be lifted.
  const bool unlimited = limits.memory_bytes < 0 && limits.pids < 0;
  if (unlimited && !cgroups.stats(group, StatsDetail::cpu_and_memory)) return {};
  limits.huge_pages = sys::huge_pages(sys::real_system());  // all of them
  SKIFF_CHECK(cgroups.create(group));
  return cgroups.set_limits(group, limits);
}

Result<void> resize_pod_cgroup(sys::Cgroups& cgroups, const SandboxConfig& config,
                               const std::vector<std::string>& exited, const Resources& resources) {
  // cgroup v1 rejects a CPU quota below that of any child cgroup, even an empty one.
  Resources cpu;
  cpu.cpu_quota_us = resources.cpu_quota_us;
  cpu.cpu_period_us = resources.cpu_period_us;
  for (const std::string& id : exited)
    (void)cgroups.set_limits(container_cgroup(config, id), cgroup_limits(cpu));
  return cgroups.set_limits(pod_cgroup(config), cgroup_limits(resources));
}

Result<void> write_text(const std::string& path, std::string_view text) {
  files::AtomicFile file(path, ".tmp");
  SKIFF_CHECK(file.open(0644));  // containers read some of these files
  SKIFF_CHECK(file.write(text));
  return file.commit();  // no sync(): it would delay every pod start
}

Result<void> make_directories(const std::string& path, unsigned mode) {
  if (::mkdir(path.c_str(), mode) == 0 || errno == EEXIST) return {};
  auto slash = path.rfind('/');
  if (errno != ENOENT || slash == 0 || slash == std::string::npos) {
    return errno_error(errno, "failed to create the directory " + path);
  }
  SKIFF_CHECK(make_directories(path.substr(0, slash), mode));
  if (::mkdir(path.c_str(), mode) == 0 || errno == EEXIST) return {};
  return errno_error(errno, "failed to create the directory " + path);
}

Result<void> remove_all(const std::string& path) {
  // A file that is created meanwhile keeps its directory from being removed, so retry.
  constexpr int attempts = 3;
  Result<void> removed = sys::remove_tree(path);
  for (int i = 1; i < attempts && !removed; ++i) removed = sys::remove_tree(path);
  return removed;
}

sys::CgroupLimits cgroup_limits(const Resources& r) {
  sys::CgroupLimits limits;
  limits.cpu_shares = r.cpu_shares;
  limits.cpu_quota_us = r.cpu_quota_us;
  limits.cpu_period_us = r.cpu_period_us;
  limits.memory_bytes = r.memory_limit_bytes;
  limits.pids = r.pids_limit;
  for (const auto& [size, amount] : r.huge_pages) {
    const auto page = api::Quantity::parse(size);
    const auto bytes = api::Quantity::parse(amount);
    if (page && bytes) limits.huge_pages[page->value()] = bytes->value();
  }
  return limits;
}

sys::CgroupLimits container_limits(const Resources& r) {
  sys::CgroupLimits limits = cgroup_limits(r);
  limits.level = sys::CgroupLimits::Level::container;
  return limits;
}

ExitRecord parse_exit_record(std::string_view text) {
  ExitRecord record;
  while (!text.empty()) {
    const std::string_view key = next_token(text, '=');
    if (key == "message") {
      record.message = trim(text, "\n");
      break;
    }
    const std::int64_t n = parse_integer(next_token(text, '\n')).value_or(0);
    if (key == "pid") record.pid = static_cast<int>(n);
    if (key == "started_at") record.started_at = n;
    if (key == "finished_at") record.finished_at = n;
    if (key == "exit_code") record.exit_code = static_cast<int>(n);
    if (key == "signal") record.signal = static_cast<int>(n);
    if (key == "oom") record.oom = n != 0;
  }
  return record;
}

}  // namespace skiff::runtime
