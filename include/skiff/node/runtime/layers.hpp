// What other modules do with unpacked layers.
#pragma once

#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/tree_copy.hpp"

namespace skiff::runtime {

// Mounts the merged layers, lowest first, on the directory `path`. Where overlayfs cannot merge
// them, the directory gets a copy, which is mounted on itself. Blocks.
Result<void> mount_layers(const std::vector<std::string>& layers, const std::string& path);

// The entries that stand for one of a layer on a file system without overlayfs' whiteouts and
// attributes. The layer keeps its checksums.
enum class LayerPart : std::uint8_t { root, content };
std::vector<sys::TreeEntry> with_marker_files(sys::TreeEntry entry, LayerPart part);

}  // namespace skiff::runtime
