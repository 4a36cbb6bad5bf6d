#include "borrowed_directory.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"

namespace skiff::envtest {
namespace {

namespace fs = std::filesystem;

// These two subdirectories record what to undo. The first has the files that were moved away, and
// the second has an empty file for each name that did not exist.
constexpr const char* kOriginals = ".skiff-originals";
constexpr const char* kAdditions = ".skiff-additions";

}  // namespace

BorrowedDirectory::~BorrowedDirectory() {
  if (!lock_) return;
  if (const auto done = put_back(); !done) print_err("warning: {}\n", done.error().message);
  std::error_code ec;
  if (was_read_only_) fs::permissions(path_, fs::perms::owner_write, fs::perm_options::remove, ec);
  // setup-envtest would take an empty folder for a complete download.
  if (created_) ::rmdir(path_.c_str());
}

Result<void> BorrowedDirectory::borrow() {
  SKIFF_CHECK(lock());
  // setup-envtest makes its folders read-only.
  std::error_code ec;
  was_read_only_ =
      (fs::status(path_, ec).permissions() & fs::perms::owner_write) == fs::perms::none;
  if (was_read_only_) fs::permissions(path_, fs::perms::owner_write, fs::perm_options::add, ec);
  return put_back();
}

Result<void> BorrowedDirectory::set_aside(const std::string& name) const {
  std::error_code ec;
  const bool exists = fs::exists(fs::symlink_status(path_ / name, ec));
  const fs::path records = path_ / (exists ? kOriginals : kAdditions);
  fs::create_directory(records, ec);
  if (ec) return errno_error(ec.value(), "failed to create " + records.string());
  if (!exists) return files::write_public((records / name).string(), "");
  fs::rename(path_ / name, records / name, ec);
  if (ec) return errno_error(ec.value(), "failed to move " + (path_ / name).string());
  return {};
}

Result<void> BorrowedDirectory::lock() {
  for (;;) {
    std::error_code ec;
    created_ = fs::create_directories(path_, ec);
    if (ec) return errno_error(ec.value(), "failed to create " + path_.string());
    UniqueFd directory(::open(path_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    if (!directory) return errno_error(errno, "failed to open " + path_.string());
    int failed = ::flock(directory.get(), LOCK_EX | LOCK_NB);
    if (failed != 0 && errno == EWOULDBLOCK) {
      print_err("waiting for another skiff envtest that uses {}\n", path_.string());
      failed = ::flock(directory.get(), LOCK_EX);
    }
    struct stat status {};
    if (failed != 0 || ::fstat(directory.get(), &status) != 0)
      return errno_error(errno, "failed to lock " + path_.string());
    if (status.st_nlink == 0) continue;  // the other process had created it, and has removed it
    lock_ = std::move(directory);
    return {};
  }
}

Result<void> BorrowedDirectory::put_back() const {
  std::error_code ec;
  for (const std::string& name : files::list_or_empty((path_ / kOriginals).string())) {
    fs::rename(path_ / kOriginals / name, path_ / name, ec);
    if (ec) return errno_error(ec.value(), "failed to restore " + (path_ / name).string());
  }
  for (const std::string& name : files::list_or_empty((path_ / kAdditions).string())) {
    fs::remove(path_ / name, ec);
    if (!ec) fs::remove(path_ / kAdditions / name, ec);
    if (ec) return errno_error(ec.value(), "failed to remove " + (path_ / name).string());
  }
  for (const char* records : {kOriginals, kAdditions}) ::rmdir((path_ / records).c_str());
  return {};
}

}  // namespace skiff::envtest
