// Copies directory trees that are in use as they are at one moment, for which their writers need to
// stop only briefly. All calls block.
#pragma once

#include <cstdint>
#include <string>

#include "disk_output.hpp"
#include "skiff/features/backup/tree_archive.hpp"

namespace skiff::backup {

// Long work calls it often, and ends with its error.
using Proceed = std::function<Result<void>()>;

struct LiveTree {
  std::string name;  // of its root in the archives; without a slash
  std::string directory;
};

// A time from the clock of files, in nanoseconds.
enum class FileTime : std::int64_t {};
// Returns a time that is before the change time of every later write. Takes up to two timer ticks.
FileTime start_watching_writes();

// The first copy is made while the tree changes, and records a checksum of each block in a
// temporary file. The changes are a second archive. It lists every entry again, but stores only the
// blocks in which a file differs from that of the same path in the first copy.
class LiveTreeCopy {
 public:
  // The paths in `out` begin with `prefix`. If the tree is unreadable, `out` stays usable.
  static Result<LiveTreeCopy> write_first(LiveTree tree, const std::string& prefix,
                                          ArchiveWriter& out, const Proceed& proceed);

  struct Changes {
    ScratchFile archive;
    bool is_settled = true;  // nothing was written after `since`
  };
  // Call it while the writers are stopped. May be repeated.
  Result<Changes> write_changes(FileTime since, const Proceed& proceed);

 private:
  LiveTreeCopy(LiveTree tree, ScratchFile index)
      : tree_(std::move(tree)), index_(std::move(index)) {}

  LiveTree tree_;
  ScratchFile index_;
};

// Builds the trees from both archives.
class LiveTreeExtractor {
 public:
  // Creates both directories, which are on one file system. `scratch` gets the first copy, and
  // afterwards holds only what was deleted since.
  static Result<LiveTreeExtractor> create(const std::string& root, const std::string& scratch);

  // `entry` is the current one of `reader`, without the prefix.
  Result<void> add_first(const sys::TreeEntry& entry, ArchiveReader& reader);
  Result<void> add_changes(ByteSource archive);

 private:
  LiveTreeExtractor(TreeExtractor first, UniqueFd scratch, std::string root)
      : first_(std::move(first)), scratch_(std::move(scratch)), root_(std::move(root)) {}

  TreeExtractor first_;
  UniqueFd scratch_;
  std::string root_;
};

}  // namespace skiff::backup
