// Lets a copy of a tree get regular files from elsewhere.
#pragma once

#include <sys/stat.h>

#include <string>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/tree_copy.hpp"

namespace skiff::sys {

inline constexpr unsigned kStatusFields = STATX_BASIC_STATS | STATX_BTIME;

// Sees each regular file that is neither shared nor a hard link to an earlier one.
class CopyShortcut {
 public:
  virtual ~CopyShortcut() = default;

  // Returns true if the file need not be copied. `source` has kStatusFields.
  virtual bool take(const std::string& path, const struct statx& source, TreeWriter& writer) = 0;
  // Follows a take() that has returned false, once `copy` has the content.
  virtual void copied(const std::string& path, const struct statx& source, int copy) = 0;
};

// copy_tree(), with a `shortcut` that may be null.
Result<void> copy_tree_with(const std::string& from, const std::string& to,
                            const TreeFilter& filter, CopyShortcut* shortcut);

}  // namespace skiff::sys
