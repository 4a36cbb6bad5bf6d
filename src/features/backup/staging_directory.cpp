#include "skiff/backup/staging_directory.hpp"

#include <filesystem>

namespace skiff::backup {

namespace fs = std::filesystem;

StagingDirectory::~StagingDirectory() {
  std::error_code ec;
  fs::remove_all(path_, ec);
  if (created_data_dir_) fs::remove(data_dir_, ec);  // only when it is empty
}

Result<void> StagingDirectory::make() {
  std::error_code ec;
  created_data_dir_ = fs::create_directories(data_dir_, ec);
  if (ec) return errno_error(ec.value(), data_dir_);
  fs::permissions(data_dir_, fs::perms::owner_all, ec);
  fs::remove_all(path_, ec);  // left by a command that was killed
  fs::create_directory(path_, ec);
  if (ec) return errno_error(ec.value(), path_);
  fs::permissions(path_, fs::perms::owner_all, ec);
  return {};
}

}  // namespace skiff::backup
