// The volumes and imported images of one node, as an archive that is compressed with Zstandard:
//
//   images/...        an image store with only the imported images
//   volumes/NAME/...  the first copy of a volume (live_trees.hpp)
//   changes/N.tar     the changes of a preceding volume
//
// It may also have the beginning of a volume, or of the images, that could not be saved.
// See docs/decisions/0132-volumes-in-snapshots.md. All functions block.
#pragma once

#include <optional>
#include <set>

#include "live_trees.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "skiff/storage/store/snapshot.hpp"
#include "snapshot_contents.hpp"

namespace skiff::backup {

inline constexpr std::string_view kImagesPrefix = "images/";
inline constexpr std::string_view kVolumesPrefix = "volumes/";
inline constexpr std::string_view kChangesPrefix = "changes/";

struct NodeData {
  std::string data_dir;
  std::string node;
  Proceed proceed = [] { return Result<void>(); };
  // Of an earlier attempt. If set, no volumes or images are saved, and this is given as the cause.
  std::optional<Error> failure = std::nullopt;
};

// Saves the volumes that `snapshot` has on the node. `encryptor` decrypts that. One that cannot be
// read is listed as failed; an error of `sink` ends the archive.
Result<SnapshotContents> write_data_archive(const NodeData& data, const std::string& snapshot,
                                            store::EncryptorPtr encryptor, const ByteSink& sink);

// Reads all entries as a restore does, and returns the names of the volumes that are complete.
Result<std::set<std::string>> check_data_archive(ByteSource archive);

VolumeEntry volume_entry(api::corev1::PersistentVolume volume);
// Whether the built-in provisioner has created the volume, on any node.
bool is_local_path(api::corev1::PersistentVolume volume);

}  // namespace skiff::backup
