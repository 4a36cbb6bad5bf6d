// A view of a directory in which every user acts as the cluster's owner, like all_squash in NFS.
// Each process sees its own IDs as the owner of all files, and chown has no effect, so a pod can
// write as any user and leaves only files that belong to the owner.
//
// It is a FUSE file system, because an ID-mapped mount of the host's files needs the host's root,
// and maps only one user to the owner. It caches no names or attributes, so the host's changes are
// visible at once, but they cause no inotify events.
#pragma once

#include <sys/types.h>

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::localcluster {

// The name, as in /proc/PID/comm, of the process that serves a view.
inline constexpr const char* kSquashProcessName = "skiff-squash";

// Mounts the view over `directory`, and forks a process that serves it. `owner` is a UID of the
// host. The caller must be single-threaded, and root in its user namespace.
Result<void> mount_squashed(const std::string& directory, uid_t owner);

}  // namespace skiff::localcluster
