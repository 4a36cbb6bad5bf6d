// The merged view of unpacked layers, computed by overlayfs's rules without mounting anything.
// Layers are immutable, so the host paths returned here stay free of symbolic links. Blocking.
#pragma once

#include <sys/stat.h>

#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "image/extract.hpp"
#include "image/path_walk.hpp"

namespace skiff::runtime {

// Removes all but the topmost occurrence of each layer (lowest first). overlayfs rejects
// repetitions, and the topmost occurrence shadows every entry of the lower ones.
std::vector<std::string> distinct_layers(const std::vector<std::string>& layers);

// Flags, stored as attributes in overlayfs's namespace. Images cannot set attributes
// there and containers cannot see them.
inline constexpr std::string_view kOpaqueFlag = "opaque";
// The layer has entries below the directory, but no entry for the directory itself.
inline constexpr std::string_view kImplicitFlag = "skiff-implicit";
// On a regular file: it stands for a hard link to a lower layer's file, whose path it contains.
// On a layer's root: the layer has such files.
inline constexpr std::string_view kLowerLinkFlag = "skiff-link";
// On a layer's root: some files belong to the user who unpacked them instead of their owners.
inline constexpr std::string_view kLostOwnersFlag = "skiff-lost-owners";
// On a layer's root: the layer has marker files, so overlayfs cannot use it.
inline constexpr std::string_view kMarkersFlag = "skiff-markers";

// Where the file system refuses those attributes or whiteouts, a layer has marker files instead:
//   .wh.NAME       hides NAME in the lower layers. With content, it is a hard link to that path.
//   .wh..wh.FLAG   is a flag of its directory.
// No regular file of an image has this prefix, since it marks a whiteout in the tar too.
inline constexpr std::string_view kWhiteoutPrefix = ".wh.";
std::string whiteout_marker(std::string_view name);
std::string flag_marker(std::string_view flag);
bool is_marker(std::string_view name, const struct stat& st);
bool has_marker_files(const std::vector<std::string>& layers);

// Sets the attribute; see Extractor for the marker file. Sets errno on failure.
bool set_layer_flag(int fd, std::string_view flag);
// These two know both forms.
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

// Looks up paths in the merged view, and caches the results.
class MergedView {
 public:
  explicit MergedView(const std::vector<std::string>& layers) {
    entries_.emplace("", MergedEntry::root(layers));
  }
  // `path` is absolute and normalized. Does not follow symbolic links. The result is valid until
  // the next call.
  const MergedEntry& entry(const std::string& path);
  std::optional<std::string> read_link(const std::string& path);  // a LinkReader
  // Follows symbolic links within the image. Fails like resolve_path().
  Result<MergedEntry> resolve(std::string path);

 private:
  const MergedEntry& cached_entry(const std::string& path);

  std::map<std::string, MergedEntry> entries_;
  std::size_t cached_bytes_ = 0;
};

inline Result<MergedEntry> resolve_in_layers(const std::vector<std::string>& layers,
                                             std::string path) {
  return MergedView(layers).resolve(std::move(path));
}

// Layers are shared between images and unpacked independently. What depends on the layers below is
// therefore put into generated layers; the next two functions return their content.

// The hard links from `layer` to files of `lower`, as relative path and host path of the file.
// Code::invalid if a file does not exist.
using LinkList = std::vector<std::pair<std::string, std::string>>;
Result<LinkList> lower_links(const std::vector<std::string>& lower, const std::string& layer);

// The directories of an extra top layer by relative path, parents first; empty if none is needed.
// It gives implicit directories the owner, mode and attributes that a lower layer gave them. It
// also turns directories with whiteouts into merged ones, because overlayfs lists the whiteouts of
// others. `layers` may have repetitions. Code::invalid if there are too many.
using DirectoryList = std::vector<std::pair<std::string, FileMeta>>;
Result<DirectoryList> inherited_directories(const std::vector<std::string>& layers);

// The extended attributes of an entry, except those of overlayfs and SELinux, sorted by name.
std::vector<std::pair<std::string, std::string>> image_xattrs(const std::string& path);

}  // namespace skiff::runtime
