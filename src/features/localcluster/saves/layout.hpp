// Which files of a local cluster belong to its saved state, and which of them a file from another
// machine may contain. Paths are relative to the directory of a cluster or of a save. No I/O.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "skiff/lib/linux/tree_copy.hpp"
#include "skiff/node/runtime/layers.hpp"

namespace skiff::localcluster {

// The files of a save that a cluster's directory does not have in this form.
inline constexpr const char* kSaveRecordFile = "save.json";
inline constexpr const char* kSaveSnapshotFile = "state.snapshot";
bool describes_save(std::string_view path);

// In a cluster's directory: which of its files equal those of a save (tree_save.hpp). Release 0.2.0
// too leaves a file with such a name out of its saves.
inline constexpr const char* kPairRecordFile = "cluster.yaml.pairs";

// For copying a cluster to a save, and back. Skips keys, the database, and what a start creates
// again, and shares blobs. Fails for a link that would make two clusters use the same files.
Result<sys::Transfer> saved_files(const sys::TreeEntry& entry);

// For the entries of node-1 that a reset keeps, apart from its keys: backups and records.
bool outlives_reset(std::string_view name);

// Whether `path` is where a node looks for configuration, libraries or plugins, which it runs with
// its own privileges. That is all of its root file system but the containers' logs.
bool is_node_system_file(std::string_view path);

// Fails unless `entry` is a part of a save that cannot lead a node's own writes and deletions out
// of the cluster's directory, which is `directory` on the nodes ("": not known yet).
Result<void> check_portable(const sys::TreeEntry& entry, const std::string& directory);

// Which part of an image layer `path` is, if any.
std::optional<runtime::MarkerConverter::Part> layer_part(const std::string& path);

// Gives the overlayfs attributes of image layers the prefix that the importing user's nodes read.
// Returns false if it had to remove other attributes that need root.
bool adapt_xattrs(sys::TreeEntry& entry, bool rootless);

}  // namespace skiff::localcluster
