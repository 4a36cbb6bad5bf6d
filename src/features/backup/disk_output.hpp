// Files that grow with the size of volumes. All calls block.
#pragma once

#include <cstdio>
#include <memory>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::backup {

// Snapshots leave this much of a node's disk free, because pods are evicted at 5%.
inline constexpr unsigned kMinFreePercent = 6;

// Keeps one large file from filling its disk.
class DiskOutput {
 public:
  enum class Reserve : std::uint8_t { none, for_pods };
  DiskOutput(int fd, std::string name, Reserve reserve)
      : fd_(fd), name_(std::move(name)), reserve_(reserve) {}

  // Call it for each write. Fails once the file has taken from the reserve.
  Result<void> account(std::size_t bytes);

 private:
  int fd_;
  std::string name_;
  Reserve reserve_;
  std::uint64_t unchecked_ = 0;
};

// A buffered file without a name, which is written and then read.
class ScratchFile {
 public:
  static Result<ScratchFile> create(const std::string& directory);

  Result<void> write(std::string_view bytes);
  // Continues at the start, for read() or for reads of fd().
  Result<void> rewind();
  Result<void> read(void* out, std::size_t size);
  int fd() const { return ::fileno(file_.get()); }
  std::uint64_t size() const noexcept { return size_; }

 private:
  ScratchFile(std::FILE* file, std::string name)
      : file_(file, std::fclose),
        name_(std::move(name)),
        output_(fd(), name_, DiskOutput::Reserve::for_pods) {}

  std::unique_ptr<std::FILE, int (*)(std::FILE*)> file_;
  std::string name_;
  DiskOutput output_;
  std::uint64_t size_ = 0;
};

}  // namespace skiff::backup
