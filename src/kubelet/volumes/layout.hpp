// Volumes that are plain directories on the node, and where they are. The paths match upstream,
// because backup tools and virtualization add-ons look for them.
#pragma once

#include <string>

#include "pod/pod.hpp"

namespace skiff::kubelet {

// "ROOT/pods/UID/volumes/kubernetes.io~empty-dir/" for the volume source field `type`.
std::string volume_directory(const std::string& root, const std::string& uid,
                             std::string_view type);
// Returns true for a PVC or CSI volume that no container uses, which is not mounted.
bool is_unused_storage(const Value& pod, const Value& volume);
std::int64_t fs_group_of(const Value& pod);  // -1: none

// The following functions block.

// Makes the volume at `path` visible in `directory` by a symlink, unless it is there already.
Result<void> link_volume(const std::string& path, const std::string& directory);
// `group` is the owner, or -1 to leave it unchanged.
Result<void> make_directory(const std::string& path, int mode, std::int64_t group);
Result<void> make_empty_dir(const std::string& path, const Value& pod, const Value& source);
// `type` is a HostPathType.
Result<void> check_host_path(const std::string& path, const std::string& type);

}  // namespace skiff::kubelet
