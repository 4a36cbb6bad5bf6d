// The last version of a protected file that has worked. It is in the file's copy, and in memory.
#pragma once

#include <optional>

#include "protected_table.hpp"
#include "skiff/lib/base/thread_mutex.hpp"

namespace skiff::daemon {

// Only one exists at a time, so that the scrubber never sees a file between the write of it and of
// its copy. The constructor and the functions that use the disk block.
class ProvedVersion {
 public:
  ProvedVersion(std::string data_dir, const ProtectedFile& file);

  // This process's record, which outlasts the loss of the copy.
  std::optional<std::string>& in_memory() const { return in_memory_; }
  // From memory, or else from the copy.
  std::optional<std::string> read() const;
  // Keeps the copy's text as a replaced version, and forgets it.
  Result<void> retire() const;
  // Forgets it, and keeps nothing.
  void erase() const;

 private:
  std::lock_guard<ThreadMutex> lock_;
  std::string data_dir_;
  const ProtectedFile& file_;
  std::optional<std::string>& in_memory_;
};

// With the permissions that the file's content needs. Blocks.
Result<void> write_listed_file(const std::string& data_dir, const ProtectedFile& file,
                               std::string_view text);

// Returns a record with a version and the right checksum, and any other text as it is.
std::string with_record_checksum(const ProtectedFile& file, std::string_view text);

}  // namespace skiff::daemon
