#include "skiff/lib/linux/host_changes.hpp"

#include <fmt/format.h>
#include <sys/mount.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <optional>

#include "apparmor.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/stored_formats.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::sys {
namespace {

// By HostChange::Kind. A later version of skiff reads these names.
constexpr std::string_view kChangeKinds[] = {
    "sysctl", "loopback-address", "cgroup", "apparmor-profile", "mount", "file", "directory"};

struct ProcessRecords {
  HostRecord kernel;
  HostRecord files;
};

std::optional<ProcessRecords>& process_records() {
  static std::optional<ProcessRecords> records;
  return records;
}

// Each field ends with a NUL, the only byte that a path cannot contain.
std::string encode_change(const HostChange& change) {
  std::string out;
  const auto add = [&](std::string_view field) { out.append(field).push_back('\0'); };
  add(kChangeKinds[static_cast<std::size_t>(change.kind)]);
  add(change.name);
  add(change.value);
  for (const Sysctl& sysctl : change.previous) {
    add(sysctl.name);
    add(sysctl.value);
  }
  return out;
}

std::optional<HostChange> decode_change(std::string_view text) {
  if (!text.ends_with('\0')) return std::nullopt;
  std::vector<std::string> fields;
  while (!text.empty()) fields.emplace_back(next_token(text, '\0'));
  if (fields.size() < 3 || fields.size() % 2 == 0) return std::nullopt;
  const auto* kind = std::find(std::begin(kChangeKinds), std::end(kChangeKinds), fields[0]);
  if (kind == std::end(kChangeKinds)) return std::nullopt;
  HostChange change{static_cast<HostChange::Kind>(kind - kChangeKinds), fields[1], fields[2]};
  for (std::size_t i = 3; i < fields.size(); i += 2) {
    change.previous.push_back({fields[i], fields[i + 1]});
  }
  return change;
}

Result<void> add_to_process_record(const HostChange& change) {
  const auto& records = process_records();
  if (!records) return {};
  const bool on_disk =
      change.kind == HostChange::Kind::file || change.kind == HostChange::Kind::directory;
  return (on_disk ? records->files : records->kernel).add(change);
}

// Returns `name`, followed by the sysctls that the kernel overwrites when it changes.
std::vector<std::string> sysctls_changed_with(const std::string& name) {
  std::vector<std::string> names{name};
  const bool v4 = name == "net/ipv4/ip_forward";
  if (!v4 && name != "net/ipv6/conf/all/forwarding") return names;
  if (v4) names.emplace_back("net/ipv4/conf/all/accept_redirects");
  const std::string links = v4 ? "net/ipv4/conf/" : "net/ipv6/conf/";
  for (const std::string& link : files::list_or_empty("/proc/sys/" + links)) {
    if (link != "all") names.push_back(links + link + "/forwarding");
  }
  return names;
}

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
    return label && apparmor_label_has(*label, profile);
  });
}

Result<void> unmount_if_empty(const std::string& path) {
  std::error_code ec;
  if (!std::filesystem::is_empty(path, ec)) return {};
  if (::umount2(path.c_str(), MNT_DETACH) == 0 || errno == EINVAL) return {};
  return errno_error(errno, "failed to unmount " + path);
}

class HostUndo {
 public:
  // `report` outlives this, and gets a sentence for each thing that was undone or had to stay.
  explicit HostUndo(std::vector<std::string>& report) : report_(report) {}

  // Succeeds also if the change was never made, or if something else now depends on it.
  Result<void> undo(const HostChange& change) {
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

 private:
  Result<void> restore_sysctl(const HostChange& change) {
    const Result<std::string> current = files::read("/proc/sys/" + change.name);
    if (!current && current.error().code != Code::not_found) return current.error();
    if (!current || trim(*current) != change.value || change.previous.empty()) return {};
    for (const Sysctl& sysctl : change.previous) {
      const Result<void> written = netlink::write_sysctl(sysctl.name, sysctl.value);
      if (!written && written.error().code != Code::not_found)
        return written;  // else: no such link
    }
    report_.push_back("Restored the sysctl " + change.name + " to " +
                      change.previous.front().value);
    return {};
  }

  Result<void> remove_address(const std::string& name) {
    SKIFF_TRY(const auto address, netlink::Prefix::parse(name));
    SKIFF_TRY(auto route, netlink::Route::open());
    SKIFF_TRY(const auto loopback, route.link("lo"));
    SKIFF_TRY(const auto present, route.addresses(loopback.index));
    if (std::ranges::find(present, address) == present.end()) return {};
    SKIFF_CHECK(route.delete_address(loopback.index, address));
    report_.push_back("Removed the address " + name + " from lo");
    return {};
  }

  Result<void> remove_cgroup(const std::string& path) {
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

  Result<void> unload_profile(const std::string& name) {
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

  Result<void> remove_path(const HostChange& change) {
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

  std::vector<std::string>& report_;
  int cgroup_retries_ = 500;  // of 10 ms each, for all hierarchies together
};

}  // namespace

std::string HostRecord::path_of(const HostChange& change) const {
  return fmt::format("{}/{}-{:016x}", directory_,
                     kChangeKinds[static_cast<std::size_t>(change.kind)], fnv1a_64(change.name));
}

bool HostRecord::exists() const { return ::access(directory_.c_str(), F_OK) == 0; }

Result<void> HostRecord::create() const { return files::make_private_directory(directory_); }

Result<void> HostRecord::add(const HostChange& change) const {
  const std::string path = path_of(change);
  const std::string text = encode_change(change);
  if (const auto recorded = files::read(path); recorded && *recorded == text) return {};
  SKIFF_CHECK(files::write_private(path, text));  // it must survive whatever the change survives
  formats::kHostChanges.mark_directory(directory_);
  return {};
}

void HostRecord::forget(const HostChange& change) const { ::unlink(path_of(change).c_str()); }

Result<std::vector<HostChange>> HostRecord::read() const {
  std::vector<HostChange> changes;
  if (!exists()) return changes;
  SKIFF_CHECK(formats::kHostChanges.check_directory(directory_));
  std::error_code ec;
  for (std::filesystem::directory_iterator it(directory_, ec), end; !ec && it != end;
       it.increment(ec)) {
    const Result<std::string> text = files::read(it->path());
    if (!text && text.error().code != Code::not_found) return text.error();
    std::optional<HostChange> change = text ? decode_change(*text) : std::nullopt;
    if (change && it->path() == path_of(*change)) changes.push_back(std::move(*change));
  }
  if (ec) return errno_error(ec.value(), "failed to read " + directory_);
  // Descending names put a directory before its parent.
  std::ranges::sort(changes, [](const HostChange& a, const HostChange& b) {
    return a.kind != b.kind ? a.kind < b.kind : a.name > b.name;
  });
  return changes;
}

Result<void> HostRecord::undo(std::vector<std::string>& report) const {
  SKIFF_TRY(const std::vector<HostChange> changes, read());
  HostUndo host(report);
  Result<void> outcome;
  for (const HostChange& change : changes) {
    const Result<void> undone = host.undo(change);
    if (undone) forget(change);
    if (outcome) outcome = undone;
  }
  std::error_code ec;
  if (outcome) std::filesystem::remove_all(directory_, ec);
  return outcome;
}

void record_host_changes_in(HostRecord kernel, HostRecord files) {
  process_records() = ProcessRecords{std::move(kernel), std::move(files)};
}

void record_host_change(const HostChange& change) {
  const Result<void> recorded = add_to_process_record(change);
  if (recorded) return;
  log::warn("linux", "failed to record a change to the host; skiff uninstall will not undo it",
            {{"name", change.name}, {"error", recorded.error()}});
}

Result<void> set_host_sysctl(const Sysctl& wanted) {
  if (wanted.differs()) {
    HostChange change{HostChange::Kind::sysctl, wanted.name, wanted.value};
    for (const std::string& name : sysctls_changed_with(wanted.name)) {
      const Result<std::string> text = files::read("/proc/sys/" + name);
      if (text) change.previous.push_back({name, std::string(trim(*text))});
    }
    if (wanted.name == kRouteLocalnet) {
      SKIFF_CHECK(add_to_process_record(change));
    } else {
      record_host_change(change);
    }
  }
  return netlink::write_sysctl(wanted.name, wanted.value);
}

Result<void> restore_host_sysctl(const std::string& name) {
  const auto& records = process_records();
  if (!records) return {};
  SKIFF_TRY(const std::vector<HostChange> changes, records->kernel.read());
  for (const HostChange& change : changes) {
    if (change.kind != HostChange::Kind::sysctl || change.name != name) continue;
    std::vector<std::string> report;
    SKIFF_CHECK(HostUndo(report).undo(change));
    records->kernel.forget(change);
  }
  return {};
}

std::vector<std::string> missing_directories(const std::string& path) {
  std::vector<std::string> missing;
  std::error_code ec;
  for (std::filesystem::path at = path;
       at.has_relative_path() && !std::filesystem::exists(std::filesystem::symlink_status(at, ec));
       at = at.parent_path()) {
    missing.push_back(at);
  }
  return missing;
}

Result<void> create_host_directories(const std::string& path) {
  for (const std::string& directory : missing_directories(path)) {
    record_host_change({HostChange::Kind::directory, directory});
  }
  std::error_code ec;
  std::filesystem::create_directories(path, ec);
  if (ec) return errno_error(ec.value(), "failed to create " + path);
  return {};
}

}  // namespace skiff::sys
