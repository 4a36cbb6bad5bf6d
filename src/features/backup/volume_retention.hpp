// Retention counts for each volume separately, so that snapshots which lack a volume do not
// displace its last copies. A list of created snapshots (created_files.hpp) has marks for that:
// "has VOLUME SNAPSHOT" and "lacks VOLUME SNAPSHOT".
#pragma once

#include <functional>
#include <set>
#include <string>
#include <vector>

#include "snapshot_contents.hpp"

namespace skiff::backup {

// The imported images count as one volume.
std::vector<std::string> volume_marks(const std::string& snapshot,
                                      const SnapshotContents& contents);

// Appends the marks of `list` that belong to one of `snapshots`.
void keep_volume_marks(const std::vector<std::string>& list, std::vector<std::string>& snapshots);

// The last `copies` snapshots with each volume that `newest` has or lacks. Those that are not
// intact are included, but not counted.
std::set<std::string> last_volume_copies(const std::vector<std::string>& list,
                                         const std::string& newest, std::size_t copies,
                                         const std::function<bool(const std::string&)>& is_intact);

}  // namespace skiff::backup
