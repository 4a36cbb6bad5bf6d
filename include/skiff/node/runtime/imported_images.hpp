// Copies the images that no registry can supply from one image store (images.hpp) to another. The
// caller moves the files. All functions block.
#pragma once

#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/result.hpp"

namespace skiff::runtime {

// The directories of a store whose entries are named after their content, parents first.
inline constexpr std::string_view kImageContentDirectories[] = {"blobs/sha256", "checksums",
                                                                "layers", "packed"};
inline constexpr const char* kImageIndexFiles[] = {"index.json", "index.json.copy"};

struct ImportedImages {
  std::vector<std::string> names;  // the tags, or the ID of an image without one
  std::string index;               // index.json of a store with only these; "" if there are none
  std::set<std::string> layers, blobs;

  // Whether they need this path, which is relative to the store, or something below it.
  bool includes(std::string_view path) const;
};

// The store may be in use, or missing.
Result<ImportedImages> read_imported_images(const std::string& store);

// Returns index.json for `store`, with the images of `other` added. Their tags take precedence.
Result<std::string> merge_image_indexes(const std::string& store, const std::string& other);

}  // namespace skiff::runtime
