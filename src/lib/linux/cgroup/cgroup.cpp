// Manages cgroups on v1 and v2 hierarchies.
#include <signal.h>
#include <unistd.h>

#include <cerrno>

#include "cgroup/impl.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/host_changes.hpp"

namespace skiff::sys {

using Hierarchy = CgroupLayout::Hierarchy;

// Where the processes of an intermediate cgroup are moved.
constexpr std::string_view kLeafCgroup = "/skiff-init";

CgroupsImpl::CgroupsImpl(System& system, CgroupLayout layout, std::string parent,
                         const std::string& name)
    : system_(system), layout_(std::move(layout)) {
  // A restarted process inherits the leaf, and must find the cgroups of its predecessor.
  for (auto& h : layout_.hierarchies) {
    if (h.own_path.ends_with(kLeafCgroup))
      h.own_path.resize(h.own_path.size() - kLeafCgroup.size());
  }
  if (parent.empty()) {
    bool managed = false;
    for (const auto& h : layout_.hierarchies) {
      managed |= h.own_path.ends_with(".service") || h.own_path.ends_with(".scope");
    }
    parent = managed ? "/" + name : name;
  }
  for (const auto& h : layout_.hierarchies) {
    roots_.push_back(parent.starts_with('/') ? h.mount_point + parent
                                             : h.mount_point + h.own_path + "/" + parent);
    record_host_change({HostChange::Kind::cgroup, roots_.back()});
  }
}

std::string CgroupsImpl::path(std::size_t i, const std::string& group) const {
  return group.empty() ? roots_[i] : roots_[i] + "/" + group;
}

std::optional<std::string> CgroupsImpl::path_of(std::string_view controller,
                                                const std::string& group) const {
  for (std::size_t i = 0; i < roots_.size(); ++i) {
    if (skiff::contains(layout_.hierarchies[i].controllers, controller)) return path(i, group);
  }
  return std::nullopt;
}

bool CgroupsImpl::is_unified(std::string_view controller) const {
  for (const auto& h : layout_.hierarchies) {
    if (skiff::contains(h.controllers, controller)) return h.unified;
  }
  return false;
}

Result<void> CgroupsImpl::write(const std::string& file, std::string_view value) const {
  int r = system_.write_file(file.c_str(), value);
  if (r < 0) return errno_error(-r, "failed to write \"" + std::string(value) + "\" to " + file);
  return {};
}

Result<std::string> CgroupsImpl::read(const std::string& file) const {
  std::string text;
  int r = system_.read_file(file.c_str(), text);
  if (r < 0) return errno_error(-r, "failed to read " + file);
  return text;
}

std::string CgroupsImpl::read_or_empty(const std::string& file) const {
  std::string text;
  if (system_.read_file(file.c_str(), text) < 0) text.clear();
  return text;
}

Result<void> CgroupsImpl::create(const std::string& group) {
  for (std::size_t i = 0; i < roots_.size(); ++i) {
    const auto& h = layout_.hierarchies[i];
    std::string target = path(i, group);
    // The common case first: everything above exists.
    int r = system_.make_directory(target.c_str(), 0755);
    const bool exists = r == 0 || r == -EEXIST;
    for (auto slash = h.mount_point.size(); !exists && slash != std::string::npos;) {
      slash = target.find('/', slash + 1);
      std::string part = target.substr(0, slash);
      r = system_.make_directory(part.c_str(), 0755);
      if (r < 0 && r != -EEXIST) return errno_error(-r, "failed to create the cgroup " + part);
    }
    if (h.unified && !h.controllers.empty()) {
      SKIFF_CHECK(enable_in_ancestors(h, target));
      if (layout_.unified()) enable_other_controllers(h, target);
    }
    if (!h.unified && std::ranges::count(h.controllers, "cpuset") != 0) {
      SKIFF_CHECK(inherit_cpuset(h, target));
    }
  }
  return {};
}

// A new v1 cpuset has no CPUs and no memory nodes, and no process can join it. Its ancestors may be
// as new, also if another thread has created them.
Result<void> CgroupsImpl::inherit_cpuset(const Hierarchy& h, const std::string& directory) {
  if (directory.size() <= h.mount_point.size()) return {};
  const std::string parent = directory.substr(0, directory.rfind('/'));
  for (const char* file : {"/cpuset.cpus", "/cpuset.mems"}) {
    SKIFF_TRY(const std::string own, read(directory + file));
    if (!trim(own).empty()) continue;
    SKIFF_CHECK(inherit_cpuset(h, parent));
    SKIFF_TRY(const std::string inherited, read(parent + file));
    SKIFF_CHECK(write(directory + file, trim(inherited)));
  }
  return {};
}

// v2 enables controllers one level at a time, and only in cgroups without processes of their own.
Result<void> CgroupsImpl::enable_in_ancestors(const Hierarchy& h, const std::string& target) {
  const auto offered =
      split_nonempty<std::string>(read_or_empty(target + "/cgroup.controllers"), " \n");
  std::string wanted;
  for (const auto& c : h.controllers) {
    if (std::ranges::count(offered, c) == 0) wanted += (wanted.empty() ? "+" : " +") + c;
  }
  if (wanted.empty()) return {};
  for (std::size_t end = h.mount_point.size(); end != std::string::npos;
       end = target.find('/', end + 1)) {
    std::string group = target.substr(0, end);
    std::string file = group + "/cgroup.subtree_control";
    // Above a delegated cgroup the controllers are enabled, and the file is not writable.
    const auto enabled = split_nonempty<std::string>(read_or_empty(file), " \n");
    if (std::ranges::all_of(h.controllers,
                            [&](const auto& c) { return std::ranges::count(enabled, c) != 0; }))
      continue;
    int r = system_.write_file(file.c_str(), wanted);
    constexpr int kMoves = 10;  // `docker exec` can add a process at any time
    for (int i = 0; r == -EBUSY && i < kMoves; ++i) {
      SKIFF_CHECK(move_to_leaf(group));
      r = system_.write_file(file.c_str(), wanted);
    }
    if (r < 0) return errno_error(-r, "failed to enable controllers (" + wanted + ") in " + file);
  }
  return {};
}

// As runc, so that a container sees them and can use them for cgroups of its own. Service managers
// do not delegate them, so each may fail.
void CgroupsImpl::enable_other_controllers(Hierarchy h, const std::string& target) {
  const auto offered_in = [this](const std::string& directory) {
    return split_nonempty<std::string>(read_or_empty(directory + "/cgroup.controllers"), " \n");
  };
  auto present = offered_in(target);
  present.insert(present.end(), h.controllers.begin(), h.controllers.end());
  for (const std::string& controller : offered_in(h.mount_point)) {
    if (std::ranges::count(present, controller) != 0) continue;
    h.controllers = {controller};
    (void)enable_in_ancestors(h, target);
  }
}

Result<void> CgroupsImpl::move_to_leaf(const std::string& group) {
  std::string leaf = group + std::string(kLeafCgroup);
  int r = system_.make_directory(leaf.c_str(), 0755);
  if (r < 0 && r != -EEXIST) return errno_error(-r, "failed to create the cgroup " + leaf);
  SKIFF_TRY(std::string list, read(group + "/cgroup.procs"));
  for (pid_t pid : parse_pids(list)) {
    r = system_.write_file((leaf + "/cgroup.procs").c_str(), fmt::to_string(pid));
    if (r < 0 && r != -ESRCH) return errno_error(-r, "failed to move a process to " + leaf);
  }
  return {};
}

std::vector<pid_t> CgroupsImpl::parse_pids(std::string_view text) {
  std::vector<pid_t> pids;
  for (const std::string_view line : split_nonempty(text, " \n")) {
    if (const auto pid = parse_integer<pid_t>(line); pid && *pid > 0) pids.push_back(*pid);
  }
  return pids;
}

CgroupEntry CgroupsImpl::entry(const std::string& group) const {
  CgroupEntry entry;
  for (std::size_t i = 0; i < roots_.size(); ++i) {
    if (layout_.hierarchies[i].unified) {
      entry.unified_directory = path(i, group);
    } else {
      entry.task_files.push_back(path(i, group) + "/tasks");
    }
  }
  if (auto memory = path_of("memory", group)) {
    entry.oom_file = *memory + (is_unified("memory") ? "/memory.events" : "/memory.oom_control");
  }
  return entry;
}

std::vector<std::pair<std::string, std::string>> CgroupsImpl::directories(
    const std::string& group) const {
  std::vector<std::pair<std::string, std::string>> out;
  for (std::size_t i = 0; i < roots_.size(); ++i) {
    const auto& h = layout_.hierarchies[i];
    if (h.unified && h.controllers.empty()) continue;
    out.emplace_back(layout_.unified() ? "" : h.name, path(i, group));
  }
  return out;
}

Result<std::vector<std::string>> CgroupsImpl::children(const std::string& group) const {
  std::vector<std::string> all;
  for (std::size_t i = 0; i < roots_.size(); ++i) {
    std::vector<std::string> names;
    int r = system_.list_directory(path(i, group).c_str(), names, true);
    if (r == -ENOENT) continue;
    if (r < 0) return errno_error(-r, "failed to list " + path(i, group));
    all.insert(all.end(), names.begin(), names.end());
  }
  std::sort(all.begin(), all.end());
  all.erase(std::unique(all.begin(), all.end()), all.end());
  return all;
}

Result<void> CgroupsImpl::collect_pids(const std::string& directory,
                                       std::vector<pid_t>& pids) const {
  std::string text;
  int r = system_.read_file((directory + "/cgroup.procs").c_str(), text);
  if (r == -ENOENT || r == -ENODEV) return {};
  if (r < 0 && r != -EOPNOTSUPP)
    return errno_error(-r, "failed to read " + directory + "/cgroup.procs");
  for (pid_t pid : parse_pids(text)) pids.push_back(pid);
  std::vector<std::string> names;
  system_.list_directory(directory.c_str(), names, true);
  for (const auto& name : names) SKIFF_CHECK(collect_pids(directory + "/" + name, pids));
  return {};
}

Result<std::vector<pid_t>> CgroupsImpl::processes(const std::string& group) const {
  std::vector<pid_t> pids;
  for (std::size_t i = 0; i < roots_.size(); ++i) SKIFF_CHECK(collect_pids(path(i, group), pids));
  std::sort(pids.begin(), pids.end());
  pids.erase(std::unique(pids.begin(), pids.end()), pids.end());
  return pids;
}

Result<void> CgroupsImpl::kill(const std::string& group) {
  for (std::size_t i = 0; i < roots_.size(); ++i) {
    if (!layout_.hierarchies[i].unified) continue;
    system_.write_file((path(i, group) + "/cgroup.kill").c_str(), "1");
  }
  // Each round freezes the cgroup so that nothing can fork, sends SIGKILL, and thaws to deliver it.
  const std::optional<std::string> freezer = path_of("freezer", group);
  constexpr int rounds = 1000;
  constexpr useconds_t pause_us = 10'000;
  for (int round = 0; round < rounds; ++round) {
    SKIFF_TRY(auto pids, processes(group));
    if (pids.empty()) return {};
    const bool frozen = freezer && write(*freezer + "/freezer.state", "FROZEN");
    if (frozen) {
      SKIFF_TRY(pids, processes(group));
    }
    for (pid_t pid : pids) system_.kill(pid, SIGKILL);
    if (frozen) SKIFF_CHECK(write(*freezer + "/freezer.state", "THAWED"));
    if (round > 0) ::usleep(pause_us);
  }
  SKIFF_TRY(auto pids, processes(group));
  if (pids.empty()) return {};
  return unavailable(fmt::format(
      "process {} did not exit after SIGKILL: it is blocked in the kernel; see /proc/PID/stack",
      pids.front()));
}

Result<void> CgroupsImpl::remove_tree(const std::string& directory) {
  int r = system_.remove_directory(directory.c_str());
  if (r == 0 || r == -ENOENT) return {};
  std::vector<std::string> names;
  system_.list_directory(directory.c_str(), names, true);
  for (const auto& name : names) SKIFF_CHECK(remove_tree(directory + "/" + name));
  // The last process leaves its group a moment after it is reported dead.
  constexpr int rounds = 200;
  for (int round = 0; round < rounds; ++round) {
    r = system_.remove_directory(directory.c_str());
    if (r != -EBUSY) break;
    ::usleep(5'000);
  }
  if (r < 0 && r != -ENOENT) return errno_error(-r, "failed to remove the cgroup " + directory);
  return {};
}

Result<void> CgroupsImpl::remove(const std::string& group) {
  for (std::size_t i = 0; i < roots_.size(); ++i) SKIFF_CHECK(remove_tree(path(i, group)));
  return {};
}

Result<std::unique_ptr<Cgroups>> make_cgroups(System& system, std::string parent,
                                              std::string name) {
  Result<CgroupLayout> found = detect_cgroup_layout(system);
  if (!found && found.error().code == Code::unavailable) {
    // `ip netns exec` mounts a new /sys, which hides the cgroup mounts.
    SKIFF_CHECK(mount_cgroup_hierarchies(system, "/run/skiff/cgroup"));
    found = detect_cgroup_layout(system);
  }
  if (!found) return found.error();
  return std::unique_ptr<Cgroups>(
      std::make_unique<CgroupsImpl>(system, std::move(*found), std::move(parent), name));
}

}  // namespace skiff::sys
