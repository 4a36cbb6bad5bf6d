// Removes a directory tree while a user waits.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::sys {

// Like remove_tree(), but a few threads free the files' blocks, for which ext4 may wait for the
// disk. They hold up to about 150 descriptors, and have ended when it returns. Blocks.
Result<void> remove_tree_in_parallel(const std::string& path);

}  // namespace skiff::sys
