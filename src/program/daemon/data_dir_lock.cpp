#include "skiff/program/daemon/data_dir_lock.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include <cerrno>
#include <filesystem>

#include "skiff/api/format_version.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"

namespace skiff::daemon {

Result<void> make_data_dir(const std::string& path) {
  std::error_code ec;
  const bool created = std::filesystem::create_directories(path, ec);
  if (ec) {
    return annotate(errno_error(ec.value(), "failed to create the data directory " + path),
                    "choose another with --data-dir");
  }
  // Only what differs is changed: the serving processes of release 0.2.0 end when the
  // directory's attributes change.
  if (struct stat state{}; ::stat(path.c_str(), &state) != 0 || (state.st_mode & 07777U) != 0700)
    ::chmod(path.c_str(), 0700);
  // Images and volumes would inherit a default ACL, which changes what pods may access.
  constexpr const char* kDefaultAcl = "system.posix_acl_default";
  if (::getxattr(path.c_str(), kDefaultAcl, nullptr, 0) >= 0)
    ::removexattr(path.c_str(), kDefaultAcl);
  return created ? files::sync_parent_directory(path) : Result<void>();
}

Result<void> check_data_dir_formats(const std::string& data_dir) {
  for (const formats::StoredFormat& format : formats::kDataDirectoryRecords) {
    SKIFF_CHECK(api::check_format_of_file(format, fmt::format("{}/{}", data_dir, format.name)));
  }
  return formats::kHostChanges.check_directory(data_dir + "/host-changes");
}

Task<Result<UniqueFd>> lock_data_dir(Clock* clock, std::string data_dir) {
  for (const TimePoint limit = clock->now() + 2s;;) {
    // Opened for each attempt, because the holder may remove the directory.
    UniqueFd directory(::open(data_dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!directory) co_return errno_error(errno, "failed to open " + data_dir);
    // This kind of lock is inherited just as the sockets are.
    if (::flock(directory.get(), LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK) {
      SKIFF_CO_CHECK(check_data_dir_formats(data_dir));
      co_return Result<UniqueFd>(std::move(directory));
    }
    if (clock->now() >= limit) break;
    co_await clock->sleep_for(5ms);
  }
  co_return Error{
      Code::conflict,
      fmt::format("another skiff uses {}; stop it, or wait until it has finished", data_dir)};
}

}  // namespace skiff::daemon
