// A directory tree in one file: a pax archive, compressed with Zstandard. It ends with a skippable
// frame (RFC 8878, section 3.1.2) that holds the XXH3-64 of everything before it. Blocks.
#pragma once

#include <string>

#include "skiff/lib/linux/tree_copy.hpp"

namespace skiff::localcluster {

// Writes the entries of `root` that `filter` does not skip to `fd`.
Result<void> write_archive(const std::string& root, const sys::TreeFilter& filter, int fd);

// Verifies the checksum of the untrusted regular file `fd`, and extracts it into the new directory
// `root`. `admit` may change or refuse each entry, and returns false to leave out a file. Image
// layers get the form that the file system supports.
using EntryCheck = std::function<Result<bool>(sys::TreeEntry& entry)>;
Result<void> extract_archive(int fd, const std::string& root, const EntryCheck& admit);

}  // namespace skiff::localcluster
