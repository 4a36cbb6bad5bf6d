// Retains the data of deleted local-path volumes, so that `skiff undo` can restore it:
//
//   STORAGE/VOLUME                        a volume in use
//   STORAGE/.released/NAMESPACE_VOLUME    a deleted volume; its ctime is the time of deletion
//   STORAGE/.purging/                     data that is being removed and cannot be restored
//
// Every change of state is one rename, so a volume is never restored partially. A directory in
// STORAGE that no PersistentVolume names is never removed. All functions block.
// `storage` is one of Options::storage_dirs().
#pragma once

#include <string>
#include <vector>

#include "common/api_types.hpp"
#include "skiff/lib/base/clock.hpp"

namespace skiff::kubelet {

struct ReleasedVolume {
  std::string name;  // NAMESPACE_VOLUME
  WallTime released_at;
};

// Whether no pod has used the PersistentVolume yet, so that it may be given an empty directory.
bool is_unused_volume(corev1::PersistentVolume volume);
// Moves the data of a deleted PersistentVolume aside, or with `retain` false, removes it.
Result<void> release_volume(const std::string& storage, corev1::PersistentVolume volume,
                            bool retain);
// Gives a PersistentVolume without a directory its retained data: its own, if a restored snapshot
// has brought it back, or that of the volume which its annotation names. Succeeds if it then has a
// directory, or is unused and has no such annotation. Fails with not_found and a remedy if there is
// no such data, and with another code if the data cannot be moved.
Result<void> restore_volume(const std::string& storage, corev1::PersistentVolume volume);
// The names of the retained data that restore_volume() would give to the PersistentVolume. Pure.
std::vector<std::string> restorable_names(corev1::PersistentVolume volume);
// Oldest first.
std::vector<ReleasedVolume> list_released_volumes(const std::string& storage);
// Removes the retained data with this ReleasedVolume::name. Succeeds if it is not there.
Result<void> purge_released_volume(const std::string& storage, const std::string& name);
// Removes what an interrupted or failed purge has left.
Result<void> finish_purges(const std::string& storage);

}  // namespace skiff::kubelet
