// What a walk of a directory tree must remember. Pods own such trees, so it takes a bounded amount
// of memory, and the rest goes to a temporary file. All calls block.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::sys {

// A stack of bytes, of which the first 4 MiB are in memory.
class SpillBuffer {
 public:
  // The file has no name. It is on the disk of `directory` if possible, and else in /var/tmp.
  explicit SpillBuffer(std::string directory) : directory_(std::move(directory)) {}

  Result<void> append(std::string_view bytes);
  Result<std::string> read(std::uint64_t offset, std::size_t count) const;  // fewer at the end
  std::uint64_t size() const noexcept { return size_; }
  void truncate(std::uint64_t size) noexcept;

 private:
  std::string directory_;
  std::string memory_;
  UniqueFd file_;
  std::uint64_t size_ = 0;
};

// Sorts the names of a directory by merging runs of them. Instances that share a buffer must be
// destroyed in reverse order.
class SortedNames {
 public:
  explicit SortedNames(SpillBuffer& buffer) : buffer_(buffer), start_(buffer.size()) {}
  ~SortedNames() { buffer_.truncate(start_); }
  SortedNames(const SortedNames&) = delete;
  SortedNames& operator=(const SortedNames&) = delete;

  Result<void> add(std::string_view name);  // only before next()
  // Returns each name once, and nothing after the last.
  Result<std::optional<std::string>> next();

 private:
  using Run = std::pair<std::string, std::uint64_t>;  // its least unread name, and where that is
  Result<void> store_run();
  Result<void> queue_run(std::uint64_t offset);

  SpillBuffer& buffer_;
  std::uint64_t start_;
  std::vector<std::string> unsorted_;
  std::vector<Run> runs_;  // a heap
  std::string last_;
};

// The first path of each file with several links: a hash table whose chains are in the buffer.
class LinkedFiles {
 public:
  explicit LinkedFiles(std::string directory) : buffer_(std::move(directory)) {}

  // Returns the earlier path of the file; or else records `path`, and returns "".
  Result<std::string> find_or_add(std::uint64_t device, std::uint64_t inode,
                                  const std::string& path);

 private:
  SpillBuffer buffer_;
  std::vector<std::uint64_t> chains_;  // 0, or the end of the chain's last record
};

}  // namespace skiff::sys
