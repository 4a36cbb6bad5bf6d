// Detects the host's cgroup hierarchies.
#include <algorithm>
#include <set>

#include "skiff/lib/linux/cgroup.hpp"

#include <sys/mount.h>
#include <unistd.h>

#include <cerrno>

#include "skiff/lib/base/text.hpp"

namespace skiff::sys {
namespace {

// kill() needs the freezer, because a frozen cgroup cannot fork.
constexpr std::string_view v1_used[] = {"cpu",     "cpuacct", "memory",  "pids",
                                        "devices", "freezer", "hugetlb", "blkio"};
// skiff sets nothing in these, but runc joins them and programs expect them: without cpuset, a JVM
// ignores all limits.
constexpr std::string_view v1_joined[] = {"cpuset",     "net_cls", "net_prio",
                                          "perf_event", "rdma",    "misc"};
constexpr std::string_view v2_wanted[] = {"cpu", "cpuset", "io", "memory", "pids"};
constexpr std::string_view systemd_hierarchy = "name=systemd";

template <class List>
bool contains(const List& list, std::string_view name) {
  return std::find(std::begin(list), std::end(list), name) != std::end(list);
}

struct Membership {
  std::vector<std::string> controllers;  // empty: the unified hierarchy
  std::string path;
};

// Lines "ID:CONTROLLERS:PATH" (cgroups(7)).
std::vector<Membership> parse_memberships(std::string_view text) {
  std::vector<Membership> out;
  for (std::string_view line : split(text, '\n')) {
    if (std::ranges::count(line, ':') < 2) continue;
    next_token(line, ':');
    out.push_back({split_nonempty<std::string>(next_token(line, ':'), ","), std::string(line)});
  }
  return out;
}

// The cgroup's path relative to the mount point, which may expose only a part of the hierarchy.
std::string relative_to_mount(std::string path, const std::string& mount_root) {
  if (mount_root != "/" && path.starts_with(mount_root)) path.erase(0, mount_root.size());
  if (path == "/" || path.starts_with("/..")) path.clear();
  return path;
}

std::string base_name(const std::string& path) { return path.substr(path.rfind('/') + 1); }

const std::string* find_cgroup_path(const std::vector<Membership>& memberships,
                                    std::string_view name) {
  for (const auto& m : memberships) {
    if (name.empty() ? m.controllers.empty() : contains(m.controllers, name)) return &m.path;
  }
  return nullptr;
}

// A container that skiff itself runs in may get the hierarchies that it does not need read-only.
bool is_optional_and_read_only(const CgroupLayout::Hierarchy& h) {
  const auto used = [](const std::string& controller) { return contains(v1_used, controller); };
  if (h.unified || std::ranges::any_of(h.controllers, used)) return false;
  return ::access((h.mount_point + h.own_path).c_str(), W_OK) != 0;
}

// Each mount of cgroup v2 replaces the options of all others, such as systemd's nsdelegate.
std::string host_v2_options(System& system) {
  std::string mountinfo;
  system.read_file("/proc/1/mountinfo", mountinfo, 8U << 20U);
  for (const auto& mount : parse_mountinfo(mountinfo)) {
    if (mount.type == "cgroup2") return mount.super_options;
  }
  return {};
}

}  // namespace

bool CgroupLayout::has(std::string_view controller) const noexcept {
  return std::any_of(hierarchies.begin(), hierarchies.end(),
                     [&](const Hierarchy& h) { return contains(h.controllers, controller); });
}

bool CgroupLayout::unified() const noexcept {
  return std::all_of(hierarchies.begin(), hierarchies.end(),
                     [](const Hierarchy& h) { return h.unified; });
}

CgroupLayout parse_cgroup_layout(std::string_view mountinfo, std::string_view self_cgroup,
                                 std::string_view v2_controllers) {
  CgroupLayout layout;
  auto memberships = parse_memberships(self_cgroup);
  std::optional<CgroupLayout::Hierarchy> unified;
  std::set<std::string> named;  // a hierarchy can be mounted more than once
  for (const auto& mount : parse_mountinfo(mountinfo)) {
    if (mount.type != "cgroup" && mount.type != "cgroup2") continue;
    CgroupLayout::Hierarchy h;
    h.mount_point = mount.mount_point;
    h.name = base_name(mount.mount_point);
    h.unified = mount.type == "cgroup2";
    if (h.unified) {
      if (unified) continue;
      for (const auto& c : split_nonempty<std::string>(v2_controllers, " \n")) {
        if (contains(v2_wanted, c)) h.controllers.push_back(c);
      }
      if (auto* path = find_cgroup_path(memberships, ""))
        h.own_path = relative_to_mount(*path, mount.root);
      unified = std::move(h);
      continue;
    }
    const auto options = split_nonempty<std::string>(mount.super_options, ",");
    if (contains(options, "noprefix")) continue;  // cpuset with the file names of Linux 2.6
    std::string named_option;
    for (const auto& option : options) {
      const bool wanted = contains(v1_used, option) || contains(v1_joined, option);
      if (wanted && !layout.has(option)) h.controllers.push_back(option);
      if (option.starts_with("name=") && named.insert(option).second) named_option = option;
    }
    const std::string& key = h.controllers.empty() ? named_option : h.controllers.front();
    if (key.empty()) continue;
    if (auto* path = find_cgroup_path(memberships, key))
      h.own_path = relative_to_mount(*path, mount.root);
    // A hierarchy that only tracks services matters when a service manager put us into it: it
    // would kill the shims together with skiff. A systemd in a container needs its own.
    if (h.controllers.empty() && h.own_path.empty() && key != systemd_hierarchy) continue;
    layout.hierarchies.push_back(std::move(h));
  }
  if (unified) {
    // A controller mounted in cgroup v1 is unavailable in v2, even if it is listed there.
    std::erase_if(unified->controllers, [&](const std::string& c) { return layout.has(c); });
    if (!unified->controllers.empty() || !unified->own_path.empty()) {
      layout.hierarchies.push_back(std::move(*unified));
    }
  }
  return layout;
}

Result<CgroupLayout> detect_cgroup_layout(System& system) {
  std::string mountinfo;
  std::string self;
  if (int r = system.read_file("/proc/self/mountinfo", mountinfo, 8U << 20U); r < 0) {
    return errno_error(-r, "failed to read /proc/self/mountinfo");
  }
  if (int r = system.read_file("/proc/self/cgroup", self); r < 0) {
    return errno_error(-r, "failed to read /proc/self/cgroup (does this kernel have cgroups?)");
  }
  std::string controllers;
  for (const auto& mount : parse_mountinfo(mountinfo)) {
    if (mount.type != "cgroup2") continue;
    std::string path = mount.mount_point + "/cgroup.controllers";
    // Without write access to the root, only the controllers of the own cgroup can be used.
    if (::access((mount.mount_point + "/cgroup.subtree_control").c_str(), W_OK) != 0 &&
        errno == EACCES) {
      const auto memberships = parse_memberships(self);
      if (const std::string* own = find_cgroup_path(memberships, "")) {
        path = mount.mount_point + relative_to_mount(*own, mount.root) + "/cgroup.controllers";
      }
    }
    system.read_file(path.c_str(), controllers);
    break;
  }
  auto layout = parse_cgroup_layout(mountinfo, self, controllers);
  std::erase_if(layout.hierarchies, is_optional_and_read_only);
  if (!layout.has("memory") && !layout.has("pids") && !layout.has("cpu")) {
    return unavailable(
        "no cgroup hierarchy with cpu, memory or pids is mounted: mount cgroup2 at /sys/fs/cgroup");
  }
  return layout;
}

Result<void> mount_cgroup_hierarchies(System& system, const std::string& directory) {
  std::string self;
  if (int r = system.read_file("/proc/self/cgroup", self); r < 0) {
    return errno_error(-r, "failed to read /proc/self/cgroup (does this kernel have cgroups?)");
  }
  for (std::size_t end = directory.find('/', 1);; end = directory.find('/', end + 1)) {
    system.make_directory(directory.substr(0, end).c_str(), 0755);
    if (end == std::string::npos) break;
  }
  for (const Membership& membership : parse_memberships(self)) {
    const std::string controllers = join(membership.controllers, ",");
    const bool systemd = controllers == systemd_hierarchy;
    if (controllers.find('=') != std::string::npos && !systemd) continue;
    const bool unified = controllers.empty();
    const std::string name = systemd ? "systemd" : controllers;
    const std::string target = directory + "/" + (unified ? "unified" : name);
    system.make_directory(target.c_str(), 0755);
    const std::string options = unified ? host_v2_options(system) : controllers;
    const int r = system.mount("cgroup", target.c_str(), unified ? "cgroup2" : "cgroup",
                               MS_NOSUID | MS_NODEV | MS_NOEXEC, options.c_str());
    if (r < 0 && r != -EBUSY && !systemd) {
      return errno_error(-r, "failed to mount cgroups at " + target);
    }
  }
  return {};
}

}  // namespace skiff::sys
