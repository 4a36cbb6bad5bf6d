// Reads and writes small files (keys, settings, records) in one piece. These functions block: from
// the event loop, call them through env.blocking. Errors name the file and use the codes of
// errno_error().
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::files {

// Atomic and durable: a new file, fsync, rename. Missing directories are made with mode 0700.
Result<void> write_private(const std::string& path, std::string_view bytes);  // mode 0600
Result<void> write_public(const std::string& path, std::string_view bytes);   // mode 0644
// Also reads files that report no size, such as those of /proc. Fails with too_large beyond
// `max_bytes`.
Result<std::string> read(const std::string& path, std::size_t max_bytes = 4U << 20U);
// The sorted names of a directory's entries. A missing directory has none.
Result<std::vector<std::string>> list(const std::string& directory);
// For callers to which unreadable means the same as empty.
std::string read_or_empty(const std::string& path, std::size_t max_bytes = 4U << 20U);
std::vector<std::string> list_or_empty(const std::string& directory);

}  // namespace skiff::files
