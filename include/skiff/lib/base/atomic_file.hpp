// Atomic file replacement: the content is written to a temporary file in the same directory, which
// is then renamed. All calls block. A path must have only one writer at a time. Errors name the
// file and use the codes of errno_error().
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <string>
#include <string_view>

#include "skiff/lib/base/lifetime.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::files {

// Writes all of `bytes`, and waits even if `fd` is non-blocking. `name` is for the error.
Result<void> write_all(int fd, std::string_view bytes, const std::string& name);

// Flushes the directory that holds `path`, which makes the creation or removal of `path` durable.
Result<void> sync_parent_directory(const std::string& path);

// Like `mkdir -p`, with mode 0700, and durable.
Result<void> make_private_directory(const std::string& path);

// Renames a file or directory and flushes the directories of both names. The content must already
// be on disk.
Result<void> rename_durably(const std::string& from, const std::string& to);

// Call open(), write() any number of times, optionally sync(), and commit().
class AtomicFile {
 public:
  // The temporary file is `path` + `suffix`. The directory must exist.
  explicit AtomicFile(std::string path, const char* suffix = ".part")
      : path_(std::move(path)), temporary_path_(path_ + suffix) {}
  AtomicFile(const AtomicFile&) = delete;
  AtomicFile& operator=(const AtomicFile&) = delete;
  ~AtomicFile();  // removes the temporary file unless it was renamed

  // Creates the temporary file, replacing a stale one. The umask does not apply to `mode`.
  Result<void> open(mode_t mode = 0600);
  Result<void> write(std::string_view bytes);
  // Flushes the content to disk. Omit it for a file that need not survive a power failure.
  Result<void> sync();
  // Renames the file. After sync(), it also flushes the directory; if that fails, the new content
  // is visible despite the error.
  Result<void> commit();

  int fd() const noexcept { return fd_.get(); }          // valid from open() until commit()
  std::uint64_t size() const noexcept { return size_; }  // bytes written
  const std::string& temporary_path() const noexcept SKIFF_LIFETIMEBOUND { return temporary_path_; }

 private:
  std::string path_;
  std::string temporary_path_;
  UniqueFd fd_;
  std::uint64_t size_ = 0;
  bool temporary_exists_ = false;  // the temporary file exists
  bool synced_ = false;
};

}  // namespace skiff::files
