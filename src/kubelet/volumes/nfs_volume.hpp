// NFS volumes. All functions block, for minutes if the server does not respond.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/base/result.hpp"

namespace skiff::kubelet {

struct NfsShare {
  std::string server;
  std::string path;
  std::vector<std::string> options;  // as mount.nfs takes them
};

// `source` is an NFSVolumeSource; `mount_options` are those of a PersistentVolume.
NfsShare nfs_share(const api::Value& source, const api::Value& mount_options);

// Mounts with mount.nfs if installed, else directly, which the kernel supports for NFS 4. A no-op
// if `at` is already mounted.
Result<void> mount_nfs(const NfsShare& share, const std::string& at);

}  // namespace skiff::kubelet
