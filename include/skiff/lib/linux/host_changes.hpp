// A record of what skiff changes on its host, from which `skiff uninstall` undoes the changes
// (docs/internals/installation.md).
//
// A change is recorded before it is made, so the record is complete even if the process is killed.
// All functions block.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/sysctl.hpp"

namespace skiff::sys {

// While this is 1, only a firewall rule keeps other machines away from 127.0.0.0/8 (CVE-2020-8558).
inline constexpr const char* kRouteLocalnet = "net/ipv4/conf/all/route_localnet";

struct HostChange {
  // In the order in which changes are undone.
  enum class Kind : std::uint8_t {
    sysctl,            // restored, unless another program has changed it since
    loopback_address,  // `name` is an address with a prefix length
    cgroup,            // removed with its descendants, unless it has processes
    apparmor_profile,  // unloaded, unless it confines a process
    mount,             // of a directory on itself; unmounted if the directory is empty
    file,
    directory,  // removed if it is empty
  };
  Kind kind = Kind::file;
  std::string name;  // an absolute path, unless stated otherwise; a sysctl's is as in Sysctl
  // Only for a sysctl: skiff's value, and the earlier values of the sysctl and of those that the
  // kernel changes with it.
  std::string value{};
  std::vector<Sysctl> previous{};
};

// A directory with one file for each change. Different changes may be added concurrently.
class HostRecord {
 public:
  explicit HostRecord(std::string directory) : directory_(std::move(directory)) {}

  bool exists() const;
  Result<void> create() const;  // succeeds if it exists
  // Replaces an earlier change of the same kind and name.
  Result<void> add(const HostChange& change) const;
  void forget(const HostChange& change) const;
  // Returns the changes in the order in which to undo them. Skips entries that a power failure has
  // left incomplete. Fails if a newer skiff has written the record.
  Result<std::vector<HostChange>> read() const;

  // Undoes and forgets all changes, and then removes the record. Appends a sentence to `report` for
  // each thing that was undone or had to stay. Continues after errors and returns the first.
  Result<void> undo(std::vector<std::string>& report) const;

 private:
  std::string path_of(const HostChange& change) const;

  std::string directory_;
};

// Selects the records of this process: `kernel`, which a reboot must clear, and `files` for files
// and directories. Call before other threads change the host. Until then, nothing is recorded.
void record_host_changes_in(HostRecord kernel, HostRecord files);
// Logs a failure, which does not keep the node from working.
void record_host_change(const HostChange& change);

// Sets a sysctl of the host, unless it has that value. kRouteLocalnet is not set if that cannot be
// recorded.
Result<void> set_host_sysctl(const Sysctl& wanted);
// Undoes set_host_sysctl(). Succeeds if no change is recorded.
Result<void> restore_host_sysctl(const std::string& name);

// Returns `path` and its ancestors as far as they do not exist, the outermost last.
std::vector<std::string> missing_directories(const std::string& path);
// Like `mkdir -p`, and records the new directories.
Result<void> create_host_directories(const std::string& path);

}  // namespace skiff::sys
