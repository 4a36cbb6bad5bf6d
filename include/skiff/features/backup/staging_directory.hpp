// DATA_DIR/restoring, where a command prepares files that it then renames into the data directory.
// All calls block.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::backup {

// The destructor removes the directory. The caller holds the lock on the data directory until then.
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
};

}  // namespace skiff::backup
