// The part of a data directory that is particular to one node: everything but the images, manifests
// and other files that a disk image may preload. All functions block.
#pragma once

#include "skiff/program/daemon/data_ownership.hpp"

namespace skiff::daemon {

// Like list_data().
Result<DataEntries> list_node_state(const std::string& data_dir);
// Deletes skiff's entries among those. The next start is a first one.
Result<void> remove_node_state(const std::string& data_dir);

}  // namespace skiff::daemon
