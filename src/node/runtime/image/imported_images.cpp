#include "skiff/node/runtime/imported_images.hpp"

#include <algorithm>

#include "image/digest.hpp"
#include "image/disk.hpp"
#include "skiff/lib/base/file_integrity.hpp"

namespace skiff::runtime {
namespace {

Result<ImageIndex> read_index_or_copy(const std::string& store) {
  const std::string path = store + "/" + kImageIndexFiles[0];
  Result<ImageIndex> index = read_index_file(path);
  if (index) return index;
  if (index.error().code != Code::conflict) {
    if (Result<ImageIndex> copy = read_index_file(store + "/" + kImageIndexFiles[1])) return copy;
  }
  if (index.error().code == Code::not_found) return ImageIndex();
  return annotate(index.error(), path);
}

}  // namespace

bool ImportedImages::includes(std::string_view path) const {
  const std::string slashed = std::string(path) + "/";
  return std::ranges::any_of(kImageContentDirectories, [&](std::string_view name) {
    const std::string directory = std::string(name) + "/";
    if (directory.starts_with(slashed)) return true;
    if (!slashed.starts_with(directory)) return false;
    const std::size_t end = slashed.find_first_of("./", directory.size());
    const std::string hex = slashed.substr(directory.size(), end - directory.size());
    return layers.contains(hex) || blobs.contains(hex);
  });
}

Result<ImportedImages> read_imported_images(const std::string& store) {
  SKIFF_TRY(ImageIndex index, read_index_or_copy(store));
  std::erase_if(index.images, [](const auto& image) { return !image.second.imported; });
  index.drop_unused_layers({});
  ImportedImages out;
  for (const auto& [id, image] : index.images) {
    out.names.insert(out.names.end(), image.tags.begin(), image.tags.end());
    if (image.tags.empty()) out.names.push_back(id);
    out.layers.insert(image.layers.begin(), image.layers.end());
    out.blobs.insert(sha256_digest_hex(id));
    if (!image.manifest.empty()) out.blobs.insert(image.manifest);
  }
  for (const auto& [name, builtin] : index.builtin_names) out.names.push_back(name);
  if (!out.names.empty()) out.index = files::with_checksum(index.encode());
  return out;
}

Result<std::string> merge_image_indexes(const std::string& store, const std::string& other) {
  SKIFF_TRY(ImageIndex index, read_index_or_copy(store));
  SKIFF_TRY(ImageIndex added, read_index_or_copy(other));
  index.layers.merge(added.layers);
  for (auto& [id, image] : added.images) {
    const auto origins = std::exchange(image.origins, {});
    image.tags.clear();
    index.add(std::move(image));
    for (const auto& [tag, origin] : origins) index.tag(id, tag, origin, "");
  }
  for (const auto& [name, builtin] : added.builtin_names) {
    index.tag("", name, TagOrigin::loaded, "");  // takes it from other images
    index.builtin_names[name] = builtin;
  }
  return files::with_checksum(index.encode());
}

}  // namespace skiff::runtime
