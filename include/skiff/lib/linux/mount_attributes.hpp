// Changes the attributes of mounts, also on kernels without mount_setattr(2) (before Linux 5.12).
// The functions return 0 or a negative errno, and do not allocate.
#pragma once

#include <cstdint>

#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::sys {

// Restrictions are added to those that the mount has.
struct MountAttributes {
  enum class Propagation : std::uint8_t { unchanged, none, slave };

  bool read_only = false;
  bool no_suid = false;
  bool no_dev = false;
  bool no_exec = false;
  bool recursive = false;  // restricts the mounts below too; -ENOSYS before Linux 5.12
  Propagation propagation = Propagation::unchanged;  // always of the whole tree
};

// `tree` is a detached mount from open_tree(2). Before Linux 5.12 it is replaced by a copy, for
// which the process must have one thread and a procfs at /proc.
int set_detached_attributes(System& system, UniqueFd& tree, const MountAttributes& attributes);

// Makes the mount at `path` read-only, but not the mounts below it. Follows symbolic links.
int remount_read_only(System& system, const char* path);

}  // namespace skiff::sys
