// The merged view of unpacked layers, computed by overlayfs's rules without mounting anything.
// Layers are immutable, so the host paths returned here stay free of symbolic links. Blocking.
#pragma once

#include <sys/stat.h>

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "image/extract.hpp"

namespace skiff::runtime {

// Removes all but the topmost occurrence of each layer (lowest first). overlayfs rejects
// repetitions, and the topmost occurrence shadows every entry of the lower ones.
std::vector<std::string> distinct_layers(const std::vector<std::string>& layers);

// Directory flags, stored as attributes in overlayfs's namespace. Images cannot set attributes
// there and containers cannot see them.
inline constexpr std::string_view kOpaqueFlag = "opaque";
// The layer has entries below the directory, but no entry for the directory itself.
inline constexpr std::string_view kImplicitFlag = "skiff-implicit";
bool set_layer_flag(int directory, std::string_view flag);  // sets errno on failure
void clear_layer_flag(int directory, std::string_view flag);
bool has_layer_flag(const std::string& directory, std::string_view flag);
bool is_overlay_attribute(std::string_view name);
bool is_whiteout(const struct stat& st);

struct MergedEntry {
  std::string path;  // absolute within the image; "" for the root
  mode_t type = 0;   // S_IFDIR, S_IFREG, ...; 0 if the entry does not exist
  // Host paths, lowest first. Only a directory can have more than one.
  std::vector<std::string> sources;

  static MergedEntry root(const std::vector<std::string>& layers) { return {"", S_IFDIR, layers}; }
  // Does not follow a symbolic link. `name` is one path component, other than "." and "..".
  MergedEntry child(const std::string& name) const;
};

// Follows symbolic links within the image. Code::invalid for a loop.
Result<MergedEntry> resolve_in_layers(const std::vector<std::string>& layers, std::string path);

// An implicit directory must keep the owner and mode that a lower layer gave it. Layers are shared
// between images, so that takes an extra top layer for each affected image. Returns that layer's
// directories by relative path, parents first; empty if the image needs none.
using DirectoryList = std::vector<std::pair<std::string, FileMeta>>;
DirectoryList inherited_directories(const std::vector<std::string>& layers);

}  // namespace skiff::runtime
