#include "skiff/features/backup/staging_directory.hpp"

#include <filesystem>

namespace skiff::backup {

namespace fs = std::filesystem;

StagingDirectory::~StagingDirectory() {
  std::error_code ec;
  fs::remove_all(path_, ec);
}

Result<void> StagingDirectory::make() {
  std::error_code ec;
  fs::permissions(data_dir_, fs::perms::owner_all, ec);
  fs::remove_all(path_, ec);  // left by a command that was killed
  fs::create_directory(path_, ec);
  if (ec) return errno_error(ec.value(), path_);
  fs::permissions(path_, fs::perms::owner_all, ec);
  return {};
}

}  // namespace skiff::backup
