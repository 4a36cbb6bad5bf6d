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

// By the helper mount.nfs where there is one, else by the kernel alone, which speaks NFS 4 without
// help. Nothing happens when something is mounted at `at` already.
Result<void> mount_nfs(const NfsShare& share, const std::string& at);

}  // namespace skiff::kubelet
