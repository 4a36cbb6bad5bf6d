// Checkpoints CSI mounts before they are made, so that a restarted kubelet can undo them. All
// functions block.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::kubelet {

struct CsiCheckpoint {
  std::string uid;   // the pod's
  std::string name;  // of the PersistentVolume, or of an inline volume
  std::string driver;
  std::string handle;
  std::string attachment;  // name of its VolumeAttachment, "" where it needs none
  std::string target;      // "": unpublished, but still staged
  std::string staging;     // "": the driver does not stage
  bool block = false;
  bool ephemeral = false;

  std::string key() const { return driver + "^" + handle; }
  std::string id() const { return uid + "/" + name; }
};

// Also creates the directories that a driver expects.
Result<void> write_csi_checkpoint(const std::string& root, const CsiCheckpoint& checkpoint);
std::vector<CsiCheckpoint> read_csi_checkpoints(const std::string& root, const std::string& uid);
std::vector<CsiCheckpoint> read_all_csi_checkpoints(const std::string& root);
// Whether another pod of this node has the same volume.
bool csi_volume_used_by_others(const std::string& root, const CsiCheckpoint& checkpoint);
// Call after unpublishing; `unstaged` also removes the staging directory. conflict: something is
// still mounted there.
Result<void> remove_csi_checkpoint(const std::string& root, const CsiCheckpoint& checkpoint,
                                   bool unstaged);

// Lets `group` read and write all files below `path`. Unless `always`, nothing is done when the
// directory itself already has the group and permissions.
Result<void> apply_fs_group(const std::string& path, std::int64_t group, bool always);

}  // namespace skiff::kubelet
