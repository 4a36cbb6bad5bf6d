// DATA_DIR/restoring, where a command prepares files that it then renames into the data directory.
// All calls block.
#pragma once

#include <string>

#include "skiff/base/result.hpp"

namespace skiff::backup {

// The destructor removes the directory, and the data directory if that was created only for it.
class StagingDirectory {
 public:
  explicit StagingDirectory(const std::string& data_dir)
      : data_dir_(data_dir), path_(data_dir + "/restoring") {}
  ~StagingDirectory();
  StagingDirectory(const StagingDirectory&) = delete;
  StagingDirectory& operator=(const StagingDirectory&) = delete;

  // Creates it empty, with mode 0700.
  Result<void> make();
  const std::string& path() const noexcept { return path_; }

 private:
  std::string data_dir_;
  std::string path_;
  bool created_data_dir_ = false;
};

}  // namespace skiff::backup
