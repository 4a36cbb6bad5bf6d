// Reads from blocking descriptors; see also write_all() in atomic_file.hpp. `name` identifies the
// data in errors, which use the codes of errno_error().
#pragma once

#include <cstdint>
#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::files {

// Reads `count` bytes at `offset`, or fewer at the end of the file. Keeps the file position.
Result<std::string> read_at(int fd, std::uint64_t offset, std::size_t count,
                            const std::string& name);

// Copies from the current position of `from`, which may be a pipe, to its end.
Result<void> copy_all(int from, int to, const std::string& name);

}  // namespace skiff::files
