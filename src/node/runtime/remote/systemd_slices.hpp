// The cgroups of pods for a CRI runtime with the systemd cgroup driver. systemd resets the limits
// of a slice to those that it knows, such as at a daemon-reload, so each cgroup is a runtime unit.
//
// The group "kubepods/podU-1" of the node "skiff" is the slice skiff-kubepods-podU_1.slice, as with
// upstream's kubelet. Calls that change a group run systemctl; they block, and must not overlap.
#pragma once

#include "skiff/lib/linux/cgroup.hpp"

namespace skiff::runtime::remote {

// The slice's path from the root of a hierarchy. `root` is the node's cgroup_name().
std::string slice_path(const std::string& root, const std::string& group);

// Removing the group "" removes all slices of the node.
Result<std::unique_ptr<sys::Cgroups>> make_systemd_slices(const std::string& root);

}  // namespace skiff::runtime::remote
