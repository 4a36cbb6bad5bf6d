#include "s3/file.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/descriptor_io.hpp"

namespace skiff::s3 {

Result<void> File::open(const std::string& path) {
  path_ = path;
  fd_.reset(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!fd_) return errno_error(errno, "failed to read " + path);
  return {};
}

Result<void> File::resume(const std::string& path, std::uint64_t from) {
  path_ = path;
  if (from == 0) ::unlink(path.c_str());  // it may have a different mode
  const int create_flags = from == 0 ? O_CREAT | O_EXCL : 0;
  fd_.reset(::open(path.c_str(), O_WRONLY | O_CLOEXEC | create_flags, 0600));
  const auto at = static_cast<off_t>(from);
  if (!fd_ || ::ftruncate(fd_.get(), at) != 0 || ::lseek(fd_.get(), at, SEEK_SET) != at) {
    return errno_error(errno, "failed to write " + path);
  }
  return {};
}

Result<std::string> File::read(std::uint64_t from, std::size_t bytes) const {
  SKIFF_TRY(std::string out, files::read_at(fd_.get(), from, bytes, path_));
  if (out.size() < bytes) return Error{Code::conflict, path_ + " was truncated while being read"};
  return out;
}

Result<void> File::append(std::string_view bytes) {
  return files::write_all(fd_.get(), bytes, path_);
}

Result<void> File::sync() {
  return ::fsync(fd_.get()) == 0 ? Result<void>() : errno_error(errno, "failed to write " + path_);
}

}  // namespace skiff::s3
