// NFS volumes. All functions block, for minutes if the server does not respond.
#pragma once

#include <string>
#include <vector>

#include "common/api_types.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::kubelet {

struct NfsShare {
  std::string server;
  std::string path;
  std::vector<std::string> options;  // as mount.nfs takes them
};

// `mount_options` are those of a PersistentVolume. Pure.
NfsShare nfs_share(corev1::NFSVolumeSource source, api::ListView<std::string> mount_options);

// Mounts with mount.nfs if installed, else directly, which the kernel supports for NFS 4. A no-op
// if `mount_point` is already mounted.
Result<void> mount_nfs(const NfsShare& share, const std::string& mount_point);

}  // namespace skiff::kubelet
