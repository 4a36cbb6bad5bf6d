// A durable list of the files that skiff created in a place that others may write to, such as a log
// directory or a bucket. Retention deletes only names from this list, so a lost list deletes
// nothing. See docs/reference/deletion.md.
//
// A list has one writer. Both functions block.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::files {

// Returns the names in the order in which they were written; none if `list` does not exist. Fails
// with invalid if a name could refer to another directory.
Result<std::vector<std::string>> read_created(const std::string& list);
// Replaces the list atomically. Names have no slash and no newline.
Result<void> write_created(const std::string& list, const std::vector<std::string>& names);

}  // namespace skiff::files
