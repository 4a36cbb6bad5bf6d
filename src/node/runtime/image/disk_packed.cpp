// The members of ImageDisk for packed/, which has what pulls and imports have kept.
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>

#include "image/digest.hpp"
#include "image/disk.hpp"
#include "image/layer_copy.hpp"
#include "skiff/lib/base/files.hpp"

namespace skiff::runtime {

void ImageDisk::keep_compressed(const std::string& path, const LayerDigests& layer,
                                CompressedLayerRetention retention) const {
  struct statvfs disk {};
  // Peers that have the same cache need none.
  const bool has_space = !cache_ && ::statvfs(root_.c_str(), &disk) == 0 &&
                         disk.f_bavail * 100 >= disk.f_blocks * retention.free_percent;
  if (!has_space || ::rename(path.c_str(), compressed_path(layer).c_str()) != 0)
    ::unlink(path.c_str());
  for (const auto& name : files::list_or_empty(root_ + "/packed")) {
    if (name.ends_with(kImportedSuffix)) continue;
    const std::string old = root_ + "/packed/" + name;
    struct stat s {};
    if (!has_space || (::stat(old.c_str(), &s) == 0 && s.st_mtime < retention.oldest))
      ::unlink(old.c_str());
  }
}

Result<int> ImageDisk::open_compressed(const LayerDigests& layer) const {
  const Error not_found_error{Code::not_found, "no such layer"};
  for (const auto* name : {&layer.diff_id, &layer.digest}) {
    if (sha256_digest_hex("sha256:" + *name).empty()) return not_found_error;
  }
  const int fd = ::open(compressed_path(layer).c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) return not_found_error;
  return fd;
}

void ImageDisk::remove_compressed(const std::string& prefix) const {
  const bool spares_imports = prefix.empty() && has_room_for_copies(root_);
  for (const auto& name : files::list_or_empty(root_ + "/packed")) {
    if (spares_imports && name.ends_with(kImportedSuffix)) continue;
    if (name.starts_with(prefix)) ::unlink((root_ + "/packed/" + name).c_str());
  }
}

bool ImageDisk::restore_kept(const std::string& hex, const UnpackLimits& limits) const {
  constexpr std::size_t kMaxBytes = 4U << 20U;  // of a configuration
  const std::string configuration = files::read_or_empty(imported_path(hex), kMaxBytes);
  if (configuration.starts_with('{') && sha256_hex(configuration) == hex)
    return write_blob(hex, configuration).has_value();
  return std::ranges::any_of(files::list_or_empty(root_ + "/packed"), [&](const auto& name) {
    return name.starts_with(hex + ".") && unpack_file(root_ + "/packed/" + name, hex, "", limits);
  });
}

bool ImageDisk::has_copy(const std::string& hex) const {
  return ::access(imported_path(hex).c_str(), F_OK) == 0;
}

void ImageDisk::restore_missing_layers(const ImageIndex& index, const UnpackLimits& limits,
                                       const DamageReporter& report) const {
  const auto is_present = [this](const std::string& id) { return require_layer(id).has_value(); };
  const auto restore = [&](const auto& id) { return is_present(id) || restore_kept(id, limits); };
  for (const auto& [id, image] : index.images) {
    if (std::ranges::all_of(image.layers, is_present)) continue;
    const std::vector<std::string> diff_ids = diff_ids_of(image);
    if (!std::ranges::all_of(diff_ids, restore) || !generate_layers(diff_ids) || !sync()) continue;
    if (!report) continue;
    report("", fmt::format("a layer of the image {} was missing; skiff unpacked its copy",
                           image.tags.empty() ? id : *image.tags.begin()));
  }
}

}  // namespace skiff::runtime
