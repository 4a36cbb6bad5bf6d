// Copies directory trees that are in use as they are at one moment, for which their writers need to
// stop only briefly. All calls block.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "disk_output.hpp"
#include "skiff/features/backup/tree_archive.hpp"

namespace skiff::backup {

// Long work calls it often, and ends with its error.
using Proceed = std::function<Result<void>()>;

struct LiveTree {
  std::string name;  // of its root in the archives; without a slash
  std::string directory;
};

// The first copy is made while the trees change, and records a checksum of each block in a
// temporary file. The changes are a second archive. It lists every entry again, but stores only the
// blocks in which a file differs from that of the same path in the first copy.
class LiveTreeCopy {
 public:
  // `trees` are sorted by name. Their paths in `out` begin with `prefix`.
  static Result<LiveTreeCopy> write_first(std::vector<LiveTree> trees, const std::string& prefix,
                                          ArchiveWriter& out, Proceed proceed);

  struct Changes {
    ScratchFile archive;
    std::set<std::string> unsettled;  // the trees that were written to meanwhile
  };
  // Call it while the writers are stopped. May be repeated.
  Result<Changes> write_changes();

 private:
  LiveTreeCopy(std::vector<LiveTree> trees, ScratchFile index, Proceed proceed)
      : trees_(std::move(trees)), index_(std::move(index)), proceed_(std::move(proceed)) {}

  std::vector<LiveTree> trees_;
  ScratchFile index_;
  Proceed proceed_;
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
