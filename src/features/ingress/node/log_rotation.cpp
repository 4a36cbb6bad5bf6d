#include "node/log_rotation.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>

#include "skiff/lib/base/created_files.hpp"

namespace skiff::ingress {
namespace {

// "NAME INODE:BIRTH", or "" if there is no such file. The name alone would also match a file that
// logrotate has put in the backup's place.
std::string backup_record(const std::filesystem::path& file) {
  struct statx state {};
  if (::statx(AT_FDCWD, file.c_str(), AT_SYMLINK_NOFOLLOW, STATX_INO | STATX_BTIME, &state) != 0) {
    return "";
  }
  return fmt::format("{} {}:{}.{}", file.filename().string(), state.stx_ino, state.stx_btime.tv_sec,
                     state.stx_btime.tv_nsec);
}

}  // namespace

Result<void> rotate_log(const std::string& path) {
  constexpr int kMaxNumber = 1000;
  const std::filesystem::path log(path), directory = log.parent_path();
  const std::string list = directory / ("." + log.filename().string() + ".backups");
  SKIFF_TRY(const std::vector<std::string> records, files::read_created(list));
  for (const std::string& record : records) {
    const std::filesystem::path backup = directory / record.substr(0, record.rfind(' '));
    if (backup_record(backup) == record && ::unlink(backup.c_str()) != 0) {
      return errno_error(errno, "failed to delete " + backup.string());
    }
  }
  for (int number = 1; number <= kMaxNumber; ++number) {
    const std::string backup = fmt::format("{}.{}", path, number);
    if (!backup_record(backup).empty()) continue;
    if (::rename(path.c_str(), backup.c_str()) != 0) {
      return errno_error(errno, "failed to rename " + path);
    }
    return files::write_created(list, {backup_record(backup)});
  }
  return Error{Code::already_exists, "failed to rename " + path + ": too many numbered backups"};
}

}  // namespace skiff::ingress
