#include "node/cleanup.hpp"

#include <sys/mount.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "options/options.hpp"
#include "process/start_error.hpp"
#include "skiff/kubelet/pod_logs.hpp"
#include "skiff/linux/cgroup.hpp"
#include "skiff/linux/firewall.hpp"
#include "skiff/linux/netlink.hpp"
#include "skiff/linux/nftables.hpp"
#include "skiff/network/routes.hpp"
#include "skiff/pki/keys.hpp"
#include "skiff/runtime/cgroup_name.hpp"
#include "skiff/runtime/runtime.hpp"

namespace skiff::app {
namespace {

namespace fs = std::filesystem;

Task<Result<void>> kill_pods(Env env, std::string data_dir) {
  runtime::RuntimeOptions options;
  options.state_dir = runtime_state_dir(data_dir);
  options.data_dir = data_dir + "/runtime";
  options.netns_dir = runtime::kStandardNetnsDirectory;
  std::error_code ec;
  if (!fs::exists(options.state_dir, ec)) co_return Result<void>();  // nothing since the last boot
  auto created = runtime::make_runtime(env, std::move(options));
  if (!created) co_return created.error();
  const std::unique_ptr<runtime::Runtime> runtime = std::move(*created);
  Result<void> outcome = co_await runtime->recover();
  for (const runtime::SandboxStatus& sandbox : runtime->list_sandboxes()) {
    const Result<void> removed = co_await runtime->remove_sandbox(sandbox.id);
    if (outcome && !removed) outcome = removed;
  }
  co_await runtime->close();
  co_return outcome;
}

// `directory` may be a symlink: the kernel lists mounts by their real paths.
Result<std::vector<std::string>> mounts_below(const std::string& directory) {
  std::error_code ec;
  const std::string real = fs::weakly_canonical(directory, ec).string();
  if (ec) return errno_error(ec.value(), "failed to resolve " + directory);
  std::string text;
  if (const int r = sys::real_system().read_file("/proc/self/mountinfo", text, 64U << 20U); r < 0) {
    return errno_error(-r, "failed to read /proc/self/mountinfo");
  }
  std::vector<std::string> found;
  for (sys::MountEntry& mount : sys::parse_mountinfo(text)) {
    if (mount.mount_point.starts_with(real + "/")) found.push_back(std::move(mount.mount_point));
  }
  return found;
}

bool is_ours(std::string_view link) {
  return link == "skiff0" || link.starts_with("skiff-") || link.starts_with("skf");
}

Result<void> remove_links() {
  SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::route));
  netlink::Route route(std::move(socket));
  SKIFF_TRY(const auto routes, route.routes());
  for (const netlink::RouteEntry& entry : routes) {
    if (entry.protocol == network::kRouteProtocol) SKIFF_CHECK(route.delete_route(entry));
  }
  SKIFF_TRY(const auto links, route.links());
  for (const netlink::Link& link : links) {
    if (is_ours(link.name)) SKIFF_CHECK(route.delete_link(link.index));
  }
  return {};
}

Result<void> remove_table(nft::Family family, const std::string& name) {
  SKIFF_TRY(auto socket, netlink::open_socket(netlink::Protocol::netfilter));
  nft::Batch batch(family, name);
  batch.add_table();  // makes the deletion succeed if it is missing
  batch.delete_table();
  return nft::commit(*socket, std::move(batch));
}

Result<void> remove_tables() {
  for (const char* name : {"skiff-proxy", "skiff-policy", "skiff-network", "skiff-dns"}) {
    SKIFF_CHECK(remove_ip_tables(name));
  }
  return remove_table(nft::Family::bridge, "skiff-guard");
}

// Removes the empty pod cgroups from every hierarchy. Their location depends on how the server was
// started.
void remove_cgroups(const std::string& state) {
  const std::string name = runtime::cgroup_name(state);
  std::error_code ec;
  for (const std::string& parent : {"/" + name, std::string()}) {
    const auto cgroups = sys::make_cgroups(sys::real_system(), parent, name);
    if (!cgroups) continue;
    for (const auto& [directory, hierarchy] : (*cgroups)->directories("")) {
      std::vector<fs::path> groups{directory};
      for (const auto& entry : fs::recursive_directory_iterator(directory, ec)) {
        if (entry.is_directory(ec)) groups.push_back(entry.path());
      }
      for (auto group = groups.rbegin(); group != groups.rend(); ++group) ::rmdir(group->c_str());
    }
  }
}

void remove_alias(const std::string& data_dir) {
  std::error_code ec;
  const fs::path alias = "/var/lib/kubelet";
  if (fs::is_symlink(alias, ec) && fs::equivalent(alias, data_dir + "/kubelet", ec)) {
    fs::remove(alias, ec);
  }
}

}  // namespace

Result<void> unmount_below(const std::string& directory) {
  SKIFF_TRY(std::vector<std::string> found, mounts_below(directory));
  // The newest first, because it may hide an older one.
  for (auto point = found.rbegin(); point != found.rend(); ++point) {
    ::umount2(point->c_str(), MNT_DETACH | UMOUNT_NOFOLLOW);
  }
  SKIFF_TRY(found, mounts_below(directory));
  if (found.empty()) return {};
  return Error{Code::conflict, "failed to unmount " + found.front() + "; unmount it and try again"};
}

Result<void> remove_ip_tables(const std::string& name) {
  SKIFF_CHECK(remove_table(nft::Family::ipv4, name));
  return remove_table(nft::Family::ipv6, name);
}

// The path must be short enough for sockets, cleared on reboot and unique per data directory.
std::string runtime_state_dir(const std::string& data_dir) {
  const std::string base = ::geteuid() == 0 ? "/run/skiff" : data_dir + "/run";
  if (data_dir == default_data_dir()) return base;
  return base + "-" + pki::sha256_hex(data_dir).substr(0, 8);
}

Task<Result<void>> clean_up_node(Env env, std::string data_dir) {
  Result<void> outcome = co_await kill_pods(env, data_dir);
  const std::string state = runtime_state_dir(data_dir);
  const Result<void> state_unmounted = unmount_below(state);
  ::umount2(state.c_str(), MNT_DETACH);
  // Other mounts in the data directory are the administrator's.
  for (const Result<void>& step :
       {state_unmounted, unmount_below(data_dir + "/kubelet"), unmount_below(data_dir + "/runtime"),
        remove_links(), remove_tables(), firewall::remove_rules()}) {
    if (outcome) outcome = step;
  }
  remove_cgroups(state);
  remove_alias(data_dir);
  report_start(data_dir, {});
  kubelet::remove_pod_logs(data_dir + "/kubelet", [](const std::string&) { return true; });
  std::error_code ec;
  if (state_unmounted) fs::remove_all(state, ec);
  co_return outcome;
}

}  // namespace skiff::app
