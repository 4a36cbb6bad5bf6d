// Extracts a snapshot's volumes and images (data_archive.hpp) next to their places, and moves them
// there. All calls block.
#pragma once

#include <string>
#include <vector>

#include "renames.hpp"
#include "skiff/features/backup/cluster_state.hpp"
#include "skiff/features/backup/tree_archive.hpp"
#include "snapshot_contents.hpp"

namespace skiff::backup {

// Removes what a killed restore has staged in the data directory, whose lock the caller holds.
void remove_staged_data(const std::string& data_dir);

// The destructor removes what is still staged.
class RestoredData {
 public:
  // `storage` is the directory for the volumes.
  RestoredData(const std::string& data_dir, std::string storage)
      : data_dir_(data_dir), storage_(std::move(storage)), images_(data_dir + "/images") {}
  ~RestoredData();
  RestoredData(const RestoredData&) = delete;
  RestoredData& operator=(const RestoredData&) = delete;

  Result<void> extract(ByteSource archive);
  // Gives the volumes in `state` their new paths. Fails if one was not extracted, or is in use.
  Result<void> adopt(const SnapshotContents& contents, ClusterState& state);
  // Describes the volumes in `state` whose directory is not on this machine. With `node`, only
  // those of that node.
  std::vector<std::string> find_absent(ClusterState& state, const std::string& node) const;
  // Adds the images to those that are there. Returns where the replaced volumes are now.
  Result<std::vector<std::string>> install(Renames& renames, WallTime now);

 private:
  Result<void> make_directory(const std::string& path);
  Result<std::string> make_stage(const std::string& directory);
  Result<void> install_images(Renames& renames, WallTime now);

  std::string data_dir_, storage_, images_;
  std::vector<std::string> created_;  // directories, which are removed if they stay empty
  std::vector<std::string> stages_;
  std::string staged_volumes_, staged_images_;  // "" if the archive has none
  std::vector<std::string> volumes_;
  std::vector<std::string> left_in_place_;  // the volumes' former directories on other disks
};

}  // namespace skiff::backup
