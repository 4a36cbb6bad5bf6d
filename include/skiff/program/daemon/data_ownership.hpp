// Which files of a data directory are skiff's. An administrator may choose a directory that holds
// other files too, such as the root of a disk. All functions block.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::daemon {

// Like make_data_dir(). The first call also records what was there before, in DATA_DIR/owner.json.
// It fails if skiff would delete some of that, such as the files of kubelet/pods.
Result<void> claim_data_dir(const std::string& data_dir);

// The names in a data directory, sorted.
struct DataEntries {
  // skiff has used the directory, creates entries with these names, and did not find them there.
  std::vector<std::string> own;
  std::vector<std::string> foreign;
};
// Both lists are empty if the directory does not exist.
Result<DataEntries> list_data(const std::string& data_dir);

// Deletes skiff's entries, after unmounting what is mounted on and below them. Removes the
// directory if skiff created it and it is empty, and otherwise restores its mode.
Result<void> remove_data(const std::string& data_dir);

// Unmounts everything below `directory`, but not the directory itself. Fails if a mount remains:
// removing the directory would then delete the files of a volume. Blocks.
Result<void> unmount_below(const std::string& directory);

}  // namespace skiff::daemon
