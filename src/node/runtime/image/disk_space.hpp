// Images are bounded by the disk that they are written to, and by nothing else.
#pragma once

#include <cstdint>

#include "skiff/lib/base/result.hpp"

namespace skiff::runtime {

// What images may still write to the file system of `fd`. That is its free space, less a reserve
// for the datastore and the running pods: 1% of its size, up to 256 MiB. It is 0 if only as small
// a share of the inodes is free. Blocks.
std::uint64_t usable_disk_bytes(int fd);

// Has the reason ENOSPC.
Error exceeds_disk(std::uint64_t needed_bytes, std::uint64_t usable_bytes);

}  // namespace skiff::runtime
