// Undoes recorded changes to the host. Blocking.
#pragma once

#include "skiff/lib/linux/host_changes.hpp"

namespace skiff::sys {

class HostUndo {
 public:
  // `report` outlives this, and gets a sentence for each thing that was undone or had to stay.
  explicit HostUndo(std::vector<std::string>& report) : report_(report) {}

  // Succeeds also if the change was never made, or if something else now depends on it.
  Result<void> undo(const HostChange& change);

 private:
  Result<void> restore_sysctl(const HostChange& change);
  Result<void> remove_address(const std::string& name);
  Result<void> remove_cgroup(const std::string& path);
  Result<void> unload_profile(const std::string& name);
  Result<void> remove_path(const HostChange& change);

  std::vector<std::string>& report_;
  int cgroup_retries_ = 500;  // of 10 ms each, for all hierarchies together
};

}  // namespace skiff::sys
