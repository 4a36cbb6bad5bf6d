// Rotation of the access log, whose directory may be shared. See docs/reference/deletion.md.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::ingress {

// Deletes the backup that the last call made, and renames `path` to PATH.1, or to the next free
// number if that is another program's file. Blocks.
Result<void> rotate_log(const std::string& path);

}  // namespace skiff::ingress
