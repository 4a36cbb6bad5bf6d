// Importing archives from files and pipes.
#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>

#include "image/archive.hpp"
#include "image/digest.hpp"
#include "image/layer_copy.hpp"
#include "image/state.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::runtime {
namespace {

// Returns the normalized names of the image: `name` if it is set, else those in the archive.
Result<std::vector<std::string>> tags_of(const ArchivedImage& image, const std::string& name) {
  std::vector<std::string> tags;
  if (!name.empty()) {
    SKIFF_TRY(const auto ref, ImageReference::parse(name));
    if (!ref.digest.empty()) {
      return Error{Code::invalid, "an imported image's name can not have a digest"};
    }
    tags.push_back(ref.to_string());
    return tags;
  }
  for (const auto& tag : image.tags) {
    SKIFF_TRY(auto ref, ImageReference::parse(tag));
    if (!ref.tag.empty()) ref.digest.clear();
    tags.push_back(ref.to_string());
    // Podman calls its own images localhost/NAME, but manifests say NAME.
    constexpr std::string_view kPodmanPrefix = "localhost/";
    if (!tags.back().starts_with(kPodmanPrefix)) continue;
    const auto short_name = ImageReference::parse(tags.back().substr(kPodmanPrefix.size()));
    if (short_name) tags.push_back(short_name->to_string());
  }
  return tags;
}

// "name@digest" for each of the image's names and manifest digests.
std::set<std::string> digest_names(const ArchivedImage& image,
                                   const std::vector<std::string>& tags) {
  std::set<std::string> out;
  for (const auto& tag : tags) {
    const auto ref = ImageReference::parse(tag);
    if (!ref) continue;
    for (const auto& digest : image.digests) out.insert(ref->name() + "@" + digest);
  }
  return out;
}

struct WantedLayer {
  std::string diff_id;
  bool unpacks = true;
  bool keeps_copy = false;
};
using WantedLayers = std::map<std::string, WantedLayer>;  // by the name of the archive's entry

void note_lost_copy(const Result<void>& kept) {
  if (kept) return;
  log::warn("runtime", "keeping no copy for the repair of an image", {{"error", kept.error()}});
}

// Returns the layers that it has unpacked.
Result<std::vector<NewLayer>> read_wanted(ImageArchive& archive, const ImageDisk& disk,
                                          const WantedLayers& wanted, const UnpackLimits& limits) {
  std::vector<std::string> names;
  for (const auto& [name, layer] : wanted) names.push_back(name);
  std::vector<NewLayer> layers;
  const auto read = [&](const std::string& name, const ByteSource& entry) -> Result<void> {
    const auto& [diff_id, unpacks, keeps_copy] = wanted.at(name);
    std::optional<LayerCopy> copy;
    if (keeps_copy) copy.emplace(entry, disk.staging_path());
    if (unpacks) {
      const ByteSource source = [&] { return copy ? copy->read() : entry(); };
      SKIFF_TRY(auto layer, annotate(disk.unpack(source, diff_id, "", limits), name));
      layers.push_back(std::move(layer));
    }
    if (copy) note_lost_copy(copy->commit(disk.imported_path(diff_id)));
    return {};
  };
  SKIFF_CHECK(archive.read_layers(names, read));
  return layers;
}

// `layers` are all of the archive's.
Result<std::vector<NewLayer>> unpack_and_keep(ImageArchive& archive, const ImageDisk& disk,
                                              WantedLayers layers, const UnpackLimits& limits) {
  for (auto& [name, layer] : layers)
    layer.keeps_copy = disk.keeps_imports() && (layer.unpacks || !disk.has_copy(layer.diff_id));
  std::erase_if(layers,
                [](const auto& one) { return !one.second.unpacks && !one.second.keeps_copy; });
  SKIFF_TRY(auto unpacked, read_wanted(archive, disk, layers, limits));
  for (const ArchivedImage& image : archive.images()) {
    const std::string hex = sha256_hex(image.config);
    if (disk.keeps_imports() && !disk.has_copy(hex))
      note_lost_copy(files::write_private(disk.imported_path(hex), image.config));
  }
  return unpacked;
}

// An archive, with the seekable descriptor that it reads from.
struct OpenArchive {
  UniqueFd fd;
  std::optional<ImageArchive> archive;
};

Result<std::shared_ptr<OpenArchive>> open_archive(int fd, const ImageDisk& disk,
                                                  const UnpackLimits& limits,
                                                  const std::string& architecture) {
  auto open = std::make_shared<OpenArchive>();
  if (::lseek(fd, 0, SEEK_CUR) < 0) {
    SKIFF_TRY(const int copy, disk.spool(fd));
    open->fd.reset(copy);
  } else {
    open->fd.reset(::fcntl(fd, F_DUPFD_CLOEXEC, 0));
    if (!open->fd) return errno_error(errno, "failed to read the archive");
  }
  SKIFF_TRY(auto archive, ImageArchive::open(open->fd.get(), limits, architecture));
  open->archive.emplace(std::move(archive));
  return open;
}

}  // namespace

Result<std::string> read_archived_config(const std::string& path) {
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return errno_error(errno, "failed to read " + path);
  SKIFF_TRY(const ImageArchive archive,
            ImageArchive::open(file.get(), UnpackLimits(), std::string(kArchitecture)));
  if (archive.images().size() != 1) return invalid(path + " has several images");
  return archive.images().front().config;
}

void restore_from_archive(const std::string& path, const ImageDisk& disk,
                          const ImageOptions& options, std::set<std::string>& wanted) {
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (!file) return;
  auto archive = ImageArchive::open(file.get(), options.limits, options.architecture);
  if (!archive) return;
  WantedLayers entries;
  for (const ArchivedImage& image : archive->images()) {
    const std::string hex = sha256_hex(image.config);
    if (wanted.contains(hex) && disk.write_blob(hex, image.config)) wanted.erase(hex);
    const auto& ids = image.parsed.diff_ids;
    for (std::size_t i = 0; i < std::min(ids.size(), image.layers.size()); ++i) {
      if (wanted.contains(ids[i])) entries.emplace(image.layers[i], WantedLayer{ids[i]});
    }
  }
  if (entries.empty()) return;
  const auto layers = read_wanted(*archive, disk, entries, options.limits);
  if (!layers)
    return log::warn("runtime", "failed to read an archive",
                     {{"path", path}, {"error", layers.error()}});
  for (const NewLayer& layer : *layers) wanted.erase(layer.diff_id);
}

Task<Result<std::vector<Image>>> ImageStore::State::import_fd(int fd, std::string name,
                                                              TagOrigin origin) {
  const auto self = shared_from_this();
  if (!opened) co_return Error{Code::unavailable, "the image store is not open yet"};
  const std::string arch = options.architecture;
  auto read = [fd, target = disk, limits = options.limits, arch] {
    return open_archive(fd, target, limits, arch);
  };
  // The archive may be on a mount that hangs. The steps use `fd` and the lease, so this task has to
  // wait for them, but the shared threads do not.
  BlockingPool reader(imports.is_inline() ? 0 : 1);
  SKIFF_CO_TRY(auto open, co_await reader.run(std::move(read)));
  const auto& found = open->archive->images();
  if (!name.empty() && found.size() != 1) {
    co_return invalid(fmt::format(
        "the archive contains {} images; a name can only be set for a single image", found.size()));
  }
  std::vector<PendingImage> pending_images;
  std::vector<std::string> all_layers;
  std::vector<std::string> entry_names;  // of `all_layers`
  for (const auto& image : found) {
    SKIFF_CO_TRY(auto tags, tags_of(image, name));
    const auto& ids = image.parsed.diff_ids;
    if (ids.size() != image.layers.size()) {
      co_return invalid(
          fmt::format("corrupt image: the archive lists {} layers, its configuration {}",
                      image.layers.size(), ids.size()));
    }
    all_layers.insert(all_layers.end(), ids.begin(), ids.end());
    entry_names.insert(entry_names.end(), image.layers.begin(), image.layers.end());
    pending_images.push_back(
        {image.config, image.manifest, image.parsed, tags, {}, digest_names(image, tags)});
    pending_images.back().origin = origin;
  }
  SKIFF_CO_TRY(const UniqueFd cache_hold, co_await hold_cache());
  const auto lease = co_await lease_layers(all_layers);
  co_await verify_layers(all_layers, LayerCheck::content);
  co_await adopt_cached(all_layers, LayerCheck::content, std::nullopt);
  WantedLayers wanted;
  for (std::size_t i = 0; i < all_layers.size(); ++i)
    wanted.emplace(entry_names[i], WantedLayer{all_layers[i], is_missing(all_layers[i])});
  auto layers =
      co_await reader.run([archive = open, target = disk, wanted, limits = options.limits] {
        return unpack_and_keep(*archive->archive, target, wanted, limits);
      });
  if (!layers) co_return layers.error();
  for (const auto& l : *layers) record_unpacked(l);
  std::vector<Image> images;
  for (auto& pending : pending_images) {
    const std::vector<std::string> imported_tags = pending.tags;
    SKIFF_CO_TRY(auto image, co_await add_image(std::move(pending)));
    image.tags = imported_tags;  // excludes previously existing tags
    log::info("runtime", "imported image",
              {{"id", image.id}, {"tags", image.tags.empty() ? "" : image.tags.front()}});
    images.push_back(std::move(image));
  }
  co_return images;
}

Task<Result<std::vector<Image>>> ImageStore::import_archive(std::string path, std::string name,
                                                            TagOrigin origin) {
  const auto state = state_;
  if (path == "-") {
    co_return co_await state->import_fd(STDIN_FILENO, std::move(name), origin);
  }
  auto open = [path]() -> Result<std::shared_ptr<UniqueFd>> {
    const int fd = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
    if (fd < 0) return errno_error(errno, "failed to read " + path);
    return std::make_shared<UniqueFd>(fd);
  };
  // Imports cannot share a descriptor, so a retry waits for the earlier call instead of joining it.
  constexpr Duration kOpenTimeout = 1min;
  const std::string prefix = path + " #";
  SKIFF_CO_CHECK(co_await state->imports.drain(prefix, kOpenTimeout));
  SKIFF_CO_TRY(const std::shared_ptr<UniqueFd> file,
               co_await state->imports.run(fmt::format("{}{}", prefix, ++state->import_count),
                                           kOpenTimeout, std::move(open)));
  auto images = co_await state->import_fd(file->get(), std::move(name), origin);
  // The user has not named the host's temporary archive.
  if (!images && origin != TagOrigin::host) co_return annotate(images.error(), path);
  co_return std::move(images);
}

}  // namespace skiff::runtime
