// Copies a live tree to a save and back, but no file that is known to be equal in both. Like
// copy_tree(), each creates a new tree, which the caller moves into place.
//
// Nobody changes the files of a save, so saves share them. A live tree never shares a file with a
// save, except for those that the filter marks with Transfer::share.
//
// A record pairs live files with the saved files that they equal. It names both by their inode and
// its time of birth, and holds while the live file keeps its change time. So a record that is
// missing, outdated or cut short only causes copies. All functions block.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/change_times.hpp"
#include "skiff/lib/linux/tree_copy.hpp"

namespace skiff::sys {

struct TreeSave {
  std::string live;
  std::string record;      // of `live`; it need not exist
  std::string target;      // the new save
  std::string new_record;  // to replace `record` with
  std::string home;        // where the caller moves `target`, so that the next save finds it

  // `settled` must be from settle_change_times(). Nothing may write to `live` meanwhile.
  Result<void> run(SettledTime settled, const TreeFilter& filter) const;
};

struct TreeRestore {
  std::string saved;
  std::string home;     // where `saved` is in the end
  std::string live;     // the tree to replace; empty if there is none
  std::string record;   // of `live`; it need not exist
  std::string target;   // the new live tree
  std::string scratch;  // a new directory on the same file system, which the caller removes

  // Fills `target`, but for the files that `live` still has. Does not change `live`, which may be
  // in use.
  Result<void> copy_changed(const TreeFilter& filter) const;
  // Adds those files as hard links, or as copies if they have changed since. From now on, nothing
  // may write to `live` unless `target` is discarded.
  Result<void> add_unchanged() const;
  // Writes the record of `target`, which has moved to `place`. Call it after removing the old tree,
  // since that sets change times, and before anything writes to the new one.
  Result<void> write_record(const std::string& place, const std::string& file) const;
};

}  // namespace skiff::sys
