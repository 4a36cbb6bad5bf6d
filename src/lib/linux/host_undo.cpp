#include "host_undo.hpp"

#include <sys/mount.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::sys {
namespace {

// Returns 0 or a negative errno.
int remove_cgroup_tree(const std::string& directory) {
  std::vector<std::string> children;
  real_system().list_directory(directory.c_str(), children, true);
  for (const std::string& child : children) remove_cgroup_tree(directory + "/" + child);
  return real_system().remove_directory(directory.c_str());
}

bool confines_a_process(const std::string& profile) {
  std::vector<std::string> processes;
  real_system().list_directory("/proc", processes, true);
  return std::ranges::any_of(processes, [&](const std::string& pid) {
    const Result<std::string> label = files::read("/proc/" + pid + "/attr/current");
    return label && label->starts_with(profile + " (");
  });
}

Result<void> unmount_if_empty(const std::string& path) {
  std::error_code ec;
  if (!std::filesystem::is_empty(path, ec)) return {};
  if (::umount2(path.c_str(), MNT_DETACH) == 0 || errno == EINVAL) return {};
  return errno_error(errno, "failed to unmount " + path);
}

}  // namespace

Result<void> HostUndo::undo(const HostChange& change) {
  switch (change.kind) {
    case HostChange::Kind::sysctl:
      return restore_sysctl(change);
    case HostChange::Kind::loopback_address:
      return remove_address(change.name);
    case HostChange::Kind::cgroup:
      return remove_cgroup(change.name);
    case HostChange::Kind::apparmor_profile:
      return unload_profile(change.name);
    case HostChange::Kind::mount:
      return unmount_if_empty(change.name);
    case HostChange::Kind::file:
    case HostChange::Kind::directory:
      return remove_path(change);
  }
  return {};
}

Result<void> HostUndo::restore_sysctl(const HostChange& change) {
  const Result<std::string> current = files::read("/proc/sys/" + change.name);
  if (!current && current.error().code != Code::not_found) return current.error();
  if (!current || trim(*current) != change.value || change.previous.empty()) return {};
  for (const Sysctl& sysctl : change.previous) {
    const Result<void> written = netlink::write_sysctl(sysctl.name, sysctl.value);
    if (!written && written.error().code != Code::not_found) return written;  // else: no such link
  }
  report_.push_back("Restored the sysctl " + change.name + " to " + change.previous.front().value);
  return {};
}

Result<void> HostUndo::remove_address(const std::string& name) {
  SKIFF_TRY(const auto address, netlink::Prefix::parse(name));
  SKIFF_TRY(auto route, netlink::Route::open());
  SKIFF_TRY(const auto loopback, route.link("lo"));
  SKIFF_TRY(const auto present, route.addresses(loopback.index));
  if (std::ranges::find(present, address) == present.end()) return {};
  SKIFF_CHECK(route.delete_address(loopback.index, address));
  report_.push_back("Removed the address " + name + " from lo");
  return {};
}

Result<void> HostUndo::remove_cgroup(const std::string& path) {
  int r = remove_cgroup_tree(path);
  // A shim leaves its cgroup a moment after its pod was removed.
  for (; r == -EBUSY && cgroup_retries_ > 0; --cgroup_retries_) {
    ::usleep(10'000);
    r = remove_cgroup_tree(path);
  }
  if (r == -ENOENT) return {};
  if (r < 0 && r != -EBUSY) return errno_error(-r, "failed to remove the cgroup " + path);
  report_.push_back(r < 0 ? "Kept the cgroup " + path + ", which still has processes"
                          : "Removed the cgroup " + path);
  return {};
}

Result<void> HostUndo::unload_profile(const std::string& name) {
  // The containers of a local cluster would become unconfined.
  if (confines_a_process(name)) {
    report_.push_back("Kept the AppArmor profile " + name + ", which is in use");
    return {};
  }
  const int r = real_system().write_file("/sys/kernel/security/apparmor/.remove", name);
  if (r == -ENOENT) return {};
  if (r < 0) return errno_error(-r, "failed to unload the AppArmor profile " + name);
  report_.push_back("Unloaded the AppArmor profile " + name);
  return {};
}

Result<void> HostUndo::remove_path(const HostChange& change) {
  const bool file = change.kind == HostChange::Kind::file;
  if ((file ? ::unlink(change.name.c_str()) : ::rmdir(change.name.c_str())) == 0) {
    report_.push_back("Removed " + change.name);
    return {};
  }
  const int number = errno;
  if (number == ENOENT) return {};
  if (number != ENOTEMPTY && number != EBUSY && number != ENOTDIR && number != EISDIR) {
    return errno_error(number, "failed to remove " + change.name);
  }
  report_.push_back("Kept " + change.name + ", which is in use");
  return {};
}

}  // namespace skiff::sys
