// File operations of the image store (see images.hpp for the layout). They block and share no
// state.
#pragma once

#include <sys/stat.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "image/archive.hpp"
#include "image/index.hpp"
#include "image/layer.hpp"
#include "image/layer_service.hpp"
#include "skiff/lib/base/paced_work.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/node/runtime/image_cache.hpp"

namespace skiff::runtime {

struct NewLayer {
  std::string diff_id;
  std::uint64_t size = 0;
};

// Which compressed layers are kept for peer nodes.
struct CompressedLayerRetention {
  std::int64_t oldest = 0;    // files written earlier are removed; Unix time in seconds
  unsigned free_percent = 0;  // minimum free disk space
};

inline constexpr const char* kImportedSuffix = ".imported";

class ImageDisk {
 public:
  ImageDisk() = default;
  // `confined`: see ImageOptions::confine_unpacking. `cache`: see LocalNodeSettings. With a
  // `socket`, the layer service there creates and checks the layers.
  ImageDisk(std::string root, bool confined, const std::string& cache = "",
            const std::string& socket = "")
      : root_(std::move(root)), confined_(confined) {
    if (!cache.empty()) cache_.emplace(cache);
    if (!socket.empty()) service_.emplace(socket);
  }

  // With a cache, the caller must hold() it to create layers, and to use those that its index does
  // not list. Only the cache's owner removes them.
  const std::optional<ImageCache>& cache() const noexcept { return cache_; }
  Result<UniqueFd> hold() const;  // empty without a cache

  std::string layer_path(const std::string& id) const { return layer_root() + "/layers/" + id; }
  std::string record_path(const std::string& id) const { return layer_root() + "/checksums/" + id; }
  std::string blob_path(const std::string& hex) const { return root_ + "/blobs/sha256/" + hex; }
  std::string part_path(const std::string& hex) const { return root_ + "/ingest/" + hex + ".part"; }
  std::string compressed_path(const LayerDigests& layer) const {
    return root_ + "/packed/" + layer.diff_id + "." + layer.digest;
  }
  // The copy of an imported layer or configuration. It does not expire.
  std::string imported_path(const std::string& hex) const {
    return root_ + "/packed/" + hex + kImportedSuffix;
  }
  std::string staging_path() const { return root_ + "/ingest"; }
  std::string builtin_path(const std::string& hex) const { return root_ + "/builtin/" + hex; }

  // Makes the directories and reads index.json. If that is missing or damaged, restores it from
  // its copy and from the layers and configurations on disk. Drops the images whose layers are
  // missing and were not kept, so that they are pulled again, and migrates the index of an earlier
  // release. Logs each repair.
  Result<ImageIndex> open(const DamageReporter& report = {}, const UnpackLimits& limits = {}) const;
  // Replaces index.json and its copy durably.
  Result<void> write_index(const std::string& encoded) const;
  Result<void> write_blob(const std::string& hex, std::string_view content) const;
  // Fails if the content does not have that digest.
  Result<std::string> read_blob(const std::string& hex) const;

  // Unpacks into layers/, by way of ingest/. Fails with invalid if the content does not match
  // `diff_id`, or the blob does not match `digest` (unless that is ""). Replaces a damaged copy of
  // the layer.
  Result<NewLayer> unpack(const ByteSource& source, const std::string& diff_id,
                          const std::string& digest, const UnpackLimits& limits) const;
  // The same from a file.
  Result<NewLayer> unpack_file(const std::string& path, const std::string& diff_id,
                               const std::string& digest, const UnpackLimits& limits) const;
  // Creates the generated layers (layer_stack.hpp) that an image with these unpacked layers needs.
  // Returns the IDs of all its layers, lowest first.
  Result<std::vector<std::string>> generate_layers(const std::vector<std::string>& diff_ids) const;
  // Whether the layer still matches the checksum that was recorded when it was unpacked, and
  // unpacking it again would give its files no better owners.
  bool is_intact(const std::string& id, LayerCheck check) const;
  // Fails with not_found if the layer is missing, or in a cache, has been deleted in part.
  Result<void> require_layer(const std::string& id) const;
  // Whether version 0.2.0 has copied the image with this ID from the host by itself.
  bool came_from_engine(const std::string& hex) const;
  bool has_lost_owners(const std::string& id) const;  // see kLostOwnersFlag
  std::uint64_t layer_size(const std::string& id) const;
  void record_use(const std::string& id) const;  // as the modification time of record_path()
  // Makes everything written so far durable.
  Result<void> sync() const;

  // These read from the device, repair what needs no other source, and write nothing otherwise.
  // Whether the layer is intact, or nullopt if that is unknown. Without a `pace`, it is read
  // through the page cache. A layer that has lost its checksum counts as intact.
  std::optional<bool> scrub_layer(const std::string& id, Pace* pace,
                                  const DamageReporter& report) const;
  void scrub_index(const ImageIndex& index, const DamageReporter& report) const;
  // Returns the digests of the configurations that are lost.
  std::vector<std::string> scrub_blobs(const ImageIndex& index, const DamageReporter& report) const;
  void scrub_builtin(const std::string& hex, const std::string& tag, const std::string& executable,
                     Pace& pace, const DamageReporter& report) const;
  // Writes the layer or configuration again from what a pull or an import has kept. Returns whether
  // it could.
  bool restore_kept(const std::string& hex, const UnpackLimits& limits) const;
  bool keeps_imports() const noexcept { return !cache_; }  // nothing repairs the layers of a cache
  bool has_copy(const std::string& hex) const;             // at imported_path()

  // Keeps the file for peer nodes if there is enough disk space; otherwise removes it and the other
  // pulled files. Also removes expired ones.
  void keep_compressed(const std::string& path, const LayerDigests& layer,
                       CompressedLayerRetention retention) const;
  // The caller closes it. Fails with not_found, also for malformed digests.
  Result<int> open_compressed(const LayerDigests& layer) const;
  // Without a prefix, the copies of imports go only if the disk is nearly full.
  void remove_compressed(const std::string& prefix = "") const;

  // These move files out of the store at once, so that their names can be used again. They return
  // the path to pass to remove_tree(), which can take long.
  std::string discard(const std::string& path) const;
  std::string discard_layer(const std::string& diff_id) const;
  // Returns the paths that a crash or an interrupted removal left. Partial downloads are included
  // only if last written before `oldest` (Unix time in seconds).
  std::vector<std::string> orphans(const std::vector<std::string>& layers,
                                   const std::vector<std::string>& blobs,
                                   std::int64_t oldest) const;

  // Returns a directory with the executable as /skiff, creating it if necessary.
  Result<std::string> make_builtin(const std::string& hex, const std::string& executable) const;
  std::vector<std::string> builtins() const;  // hex names

  // Copies `fd` to a file in ingest/, for archives that cannot be read twice.
  Result<int> spool(int fd) const;

 private:
  const std::string& layer_root() const noexcept { return cache_ ? cache_->root() : root_; }
  // Creates the layer `id` from what `fill` puts into JAIL + kJailedLayer. It is given JAIL, and
  // returns the bytes of file content.
  using Fill = std::function<Result<std::uint64_t>(const std::string& jail)>;
  Result<NewLayer> create_layer(const std::string& id, const Fill& fill) const;
  Result<void> commit_layer(const std::string& staging, const NewLayer& layer) const;
  Result<ImageIndex> read_index(const DamageReporter& report) const;
  void restore_missing_layers(const ImageIndex& index, const UnpackLimits& limits,
                              const DamageReporter& report) const;
  void adopt_unlisted(ImageIndex& index) const;
  void migrate(ImageIndex& index) const;
  void flag_lost_owners(ImageIndex& index) const;
  void find_host_origins(ImageIndex& index) const;

  std::string root_;
  bool confined_ = true;
  std::optional<ImageCache> cache_;
  std::optional<LayerService> service_;
};

// Code::conflict if a newer version wrote it.
Result<ImageIndex> read_index_file(const std::string& path);
Result<ImageIndex> parse_index(std::string_view json);

// Identifies a built-in image by the metadata of its program, which is cheaper than hashing that.
std::string builtin_id(const std::string& tag, const struct stat& program);

// Writes the layers and configurations with the digests in `wanted` that the archive has intact,
// and removes those from the set.
void restore_from_archive(const std::string& path, const ImageDisk& disk,
                          const ImageOptions& options, std::set<std::string>& wanted);

// Whether this entry of ingest/ is a replaced layer that running containers may still use.
bool may_be_mounted(std::string_view name);

// Whether this process can give files to other users. Root in a user namespace cannot if only one
// ID is mapped.
bool can_set_owners();

// Those of its layers that are not generated.
std::vector<std::string> diff_ids_of(const ImageRecord& image);

// The IDs that the generated layers of an image with these layers would have: one for the hard
// links of each layer, and last the one for inherited directories.
std::vector<std::string> generated_layer_ids(const std::vector<std::string>& diff_ids);

void remove_tree(const std::string& path) noexcept;

}  // namespace skiff::runtime
