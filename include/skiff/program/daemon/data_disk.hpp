// A data directory whose disk is not mounted looks new, or holds a copy from before a move. So a
// record on the root file system says which disk the directory was on. All functions block. See
// docs/decisions/0134-records-for-disks-images-and-upgrades.md.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::daemon {

// Fails with unavailable if the directory is recorded on a disk that is not mounted there, unless
// it holds a copy of that disk's data. The error is one line for the user.
Result<void> check_data_disk(const std::string& data_dir);

// Records the disk of this existing directory. claim_data_dir() calls both. Records nothing
// without the right to write to /etc, and logs other failures.
void record_data_disk(const std::string& data_dir);

// For a disk image: as record_data_disk(), but any file system at the same mount point will do.
void record_data_mount_point(const std::string& data_dir);

void forget_data_disk(const std::string& data_dir);

}  // namespace skiff::daemon
