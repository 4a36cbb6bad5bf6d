// What other modules do with unpacked layers.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/linux/tree_copy.hpp"

namespace skiff::runtime {

// Mounts the merged layers, lowest first, on the directory `path`. Where overlayfs cannot merge
// them, the directory gets a copy, which is mounted on itself. Blocks.
Result<void> mount_layers(const std::vector<std::string>& layers, const std::string& path);

// Converts layers for a file system without overlayfs' whiteouts and attributes. They keep their
// checksums.
class MarkerConverter {
 public:
  enum class Part : std::uint8_t { root, content };
  // Returns what stands for an entry of a layer. Entries must come in the order of
  // sys::walk_tree().
  std::vector<sys::TreeEntry> convert(sys::TreeEntry entry, Part part);

 private:
  std::map<std::string, std::string> renamed_;  // for hard links to these files
};

}  // namespace skiff::runtime
