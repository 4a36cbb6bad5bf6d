#include "disk_output.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::backup {

Result<void> DiskOutput::account(std::size_t bytes) {
  constexpr std::uint64_t kCheckBytes = 16U << 20U;
  unchecked_ += bytes;
  if (unchecked_ < kCheckBytes) return {};
  unchecked_ = 0;
  struct statvfs disk {};
  if (reserve_ == Reserve::none || ::fstatvfs(fd_, &disk) != 0 ||
      disk.f_bavail * 100 >= disk.f_blocks * kMinFreePercent) {
    return {};
  }
  return unavailable(fmt::format(
      "failed to write {}: less than {}% of the disk is left, and pods would be evicted", name_,
      kMinFreePercent));
}

Result<ScratchFile> ScratchFile::create(const std::string& directory) {
  const std::string name = "a temporary file in " + directory;
  std::string path = directory + "/.saving-XXXXXX";
  UniqueFd fd(::mkostemp(path.data(), O_CLOEXEC));
  std::FILE* file = fd && ::unlink(path.c_str()) == 0 ? ::fdopen(fd.get(), "w+") : nullptr;
  if (file == nullptr) return errno_error(errno, "failed to create " + name);
  (void)fd.release();
  return ScratchFile(file, name);
}

Result<void> ScratchFile::write(std::string_view bytes) {
  if (std::fwrite(bytes.data(), 1, bytes.size(), file_.get()) != bytes.size())
    return errno_error(errno, "failed to write " + name_);
  size_ += bytes.size();
  return output_.account(bytes.size());
}

Result<void> ScratchFile::rewind() {
  if (std::fflush(file_.get()) == 0 && ::fseeko(file_.get(), 0, SEEK_SET) == 0) return {};
  return errno_error(errno, "failed to write " + name_);
}

Result<void> ScratchFile::read(void* out, std::size_t size) {
  if (std::fread(out, 1, size, file_.get()) == size) return {};
  return errno_error(std::ferror(file_.get()) != 0 ? errno : EIO, "failed to read " + name_);
}

}  // namespace skiff::backup
