// The file that pairs live files with saved ones (tree_save.hpp), in the order of a walk.
//
// After a power cut, a file can have new content and its old change time. So a record is read only
// in the boot and on the mount that it was written in, and needs neither a flush nor a portable
// encoding. All calls block.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <fstream>
#include <optional>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::sys {

bool can_tell_boots_apart();

// File systems use an inode's number again, but not with the same time of birth.
struct FileIdentity {
  std::uint64_t device = 0, inode = 0;
  std::int64_t born = 0;

  // Empty unless it is a regular file with a time of birth.
  static std::optional<FileIdentity> of(const struct statx& status);
  bool operator==(const FileIdentity&) const = default;
};

std::int64_t change_time_of(const struct statx& status);

struct FilePair {
  FileIdentity live, saved;
  std::int64_t change_time = 0;  // of the live file
};

class PairWriter {
 public:
  // `save` is the directory that has the saved files.
  PairWriter(const std::string& file, const std::string& save);

  void add(const std::string& path, const FilePair& pair);
  Result<void> close();  // reports all errors

 private:
  std::string file_;
  std::ofstream out_;
};

class PairReader {
 public:
  // A file that is missing or not valid any more has no pairs.
  explicit PairReader(const std::string& file);

  const std::string& save() const noexcept { return save_; }

  // Returns false after the last pair.
  bool next();
  const std::string& path() const noexcept { return path_; }
  const FilePair& pair() const noexcept { return pair_; }
  // Whether next() has read the file up to the end that close() wrote.
  bool is_complete() const noexcept { return is_complete_; }

  // Moves on to `path`, and returns whether that has a pair.
  bool seek(const std::string& path);

 private:
  std::ifstream in_;
  std::string save_, path_;
  FilePair pair_;
  bool is_complete_ = false;
};

}  // namespace skiff::sys
