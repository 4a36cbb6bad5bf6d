// Applies Options::shared_paths to volumes. The functions block, because they follow links.
#pragma once

#include <string>
#include <vector>

#include "common/api_types.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/node/kubelet/shared_paths.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

// Fails with invalid if `path` stands for a folder that the node does not have.
Result<void> check_not_withheld(const SharedPaths& shared, const std::string& path);

// Does that, and then ensure_host_path().
Result<void> prepare_host_path(const SharedPaths& shared, corev1::HostPathVolumeSource source);

// Does the former for the source of `mount`, and extends its readOnly to the shared mounts below
// it. Within the node's own `data_dir`, other mounts keep upstream's meaning of readOnly.
Result<void> apply_shared_paths(const SharedPaths& shared, const std::string& data_dir,
                                runtime::Mount& mount);

// Keeps a container's `mounts` from writing to those SharedPaths::read_only that the node itself
// can write to. Adds a mount for each one that is below a writable volume.
void protect_read_only_paths(const SharedPaths& shared, std::vector<runtime::Mount>& mounts);

}  // namespace skiff::kubelet
