#include "image/disk.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <set>

#include "image/digest.hpp"
#include "image/layer_checksums.hpp"
#include "image/layer_stack.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/random.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/lib/linux/tree_copy.hpp"

namespace skiff::runtime {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kMaxStoreFileBytes = 256U << 20U;  // of the index or a blob

// Running containers may use a replaced layer, so it is kept until the next boot.
std::string replaced_prefix() {
  const auto boot = files::read("/proc/sys/kernel/random/boot_id");
  return fmt::format("replaced-{}-", boot ? trim(*boot) : "");
}

LayerChecksums read_layer_record(const std::string& path) {
  return LayerChecksums::parse(files::read_or_empty(path));
}

bool is_digest_name(const std::string& name) {
  return !sha256_digest_hex("sha256:" + name).empty();
}

bool has_other_owners(const std::string& layer) {
  bool found = false;
  const uid_t user = ::geteuid();
  const gid_t group = ::getegid();
  sys::for_each_entry(layer, [&](const std::string&, const struct stat& st) {
    found = found || st.st_uid != user || st.st_gid != group;
    return !found;
  });
  return found;
}

// Each line has two IDs and the length of a range (user_namespaces(7)).
std::vector<std::string> own_uid_map() {
  return split_nonempty<std::string>(files::read_or_empty("/proc/self/uid_map"), " \n");
}

bool needs_owners(const std::string& layer) {
  return has_layer_flag(layer, kLostOwnersFlag) && can_set_owners();
}

Result<void> sync_file_system(const std::string& path) {
  const UniqueFd fd(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!fd || ::syncfs(fd.get()) != 0) return errno_error(errno, "failed to write the image store");
  return {};
}

}  // namespace

bool has_unknown_owners(const std::string& layer) {
  return !can_set_owners() && has_other_owners(layer);
}

std::string builtin_id(const std::string& tag, const struct stat& s) {
  return sha256_hex(fmt::format("{} {} {} {} {}.{}", tag, s.st_dev, s.st_ino, s.st_size,
                                s.st_mtim.tv_sec, s.st_mtim.tv_nsec));
}

bool may_be_mounted(std::string_view name) { return name.starts_with(replaced_prefix()); }

bool can_set_owners() {
  const auto map = own_uid_map();
  return ::geteuid() == 0 && !(map.size() == 3 && map[2] == "1");
}

Result<ImageIndex> read_index_file(const std::string& path) {
  SKIFF_TRY(const std::string json, files::read(path, kMaxStoreFileBytes));
  return parse_index(json);
}

Result<ImageIndex> parse_index(std::string_view json) {
  if (!files::matches_checksum(json)) return invalid("its checksum does not match");
  SKIFF_TRY(ImageIndex index, ImageIndex::parse(json));
  const auto listed = [&](const std::string& id) { return index.layers.contains(id); };
  for (const auto& [id, image] : index.images) {
    if (sha256_digest_hex(id).empty() || !std::ranges::all_of(image.layers, listed)) {
      return Error{Code::invalid, "the entry of an image is inconsistent"};
    }
  }
  return index;
}

void remove_tree(const std::string& path) noexcept {
  if (const Result<void> removed = sys::remove_tree(path); !removed) {
    log::warn("runtime", "failed to remove path", {{"path", path}, {"error", removed.error()}});
  }
}

Result<ImageIndex> ImageDisk::open(const DamageReporter& report, const UnpackLimits& limits) const {
  for (const char* name :
       {"", "/blobs/sha256", "/layers", "/checksums", "/ingest", "/builtin", "/packed"}) {
    std::error_code error;
    fs::create_directories(root_ + name, error);
    if (error)
      return errno_error(error.value(),
                         "failed to create the image store's directory " + root_ + name);
  }
  // Layers contain untrusted setuid programs at paths that their author knows (CVE-2021-41103).
  if (::chmod(root_.c_str(), 0700) != 0) return errno_error(errno, "chmod " + root_);
  SKIFF_TRY(ImageIndex index, read_index(report));
  if (!cache_) restore_missing_layers(index, limits, report);
  std::erase_if(index.layers, [this](const auto& layer) { return !require_layer(layer.first); });
  std::vector<std::string> imports;
  const std::size_t lost = std::erase_if(index.images, [&](const auto& image) {
    const auto present = [&](const std::string& id) { return index.layers.contains(id); };
    if (std::ranges::all_of(image.second.layers, present)) return false;
    const auto& tags = image.second.tags;
    log::warn("runtime", "a layer of an image is missing; pull or import the image again",
              {{"image", tags.empty() ? image.first : *tags.begin()}});
    // Users delete caches, and a pod fetches what it needs again, except for an import.
    if (cache_ && image.second.imported)
      imports.push_back(tags.empty() ? image.first : *tags.begin());
    if (report && !cache_) {
      report("", fmt::format("a layer of the image {} was missing; skiff removed the image, so "
                             "that it is pulled or preloaded again",
                             tags.empty() ? image.first : *tags.begin()));
    }
    return true;
  });
  if (report && !imports.empty()) {
    report("",
           "the image cache has lost layers, as it does if you delete it; load or import these "
           "images again: " +
               join(imports, ", "));
  }
  if (lost != 0) (void)write_index(index.encode());  // or the next start repeats this
  migrate(index);
  return index;
}

// All migrations of the store. The index records that they have run.
void ImageDisk::migrate(ImageIndex& index) const {
  if (index.records_owners && index.records_origins) return;
  if (!std::exchange(index.records_owners, true)) flag_lost_owners(index);
  if (!std::exchange(index.records_origins, true)) find_host_origins(index);
  if (const auto written = write_index(index.encode()); !written) {
    log::warn("runtime", "failed to write the image index", {{"error", written.error()}});
  }
}

bool ImageDisk::came_from_engine(const std::string& hex) const {
  if (service_) return service_->came_from_engine(hex);
  return cache_ && cache_->recall("an engine supplied sha256:" + hex);
}

void ImageDisk::find_host_origins(ImageIndex& index) const {
  for (auto& [id, record] : index.images) {
    if (!came_from_engine(sha256_digest_hex(id))) continue;
    for (auto& [tag, origin] : record.origins) {
      if (origin == TagOrigin::loaded) origin = TagOrigin::host;
    }
  }
}

// Nearly every image with a user other than root has a file of that user. If none is left, only
// the registry can tell whether there was one.
void ImageDisk::flag_lost_owners(ImageIndex& index) const {
  const auto map = own_uid_map();
  const bool is_rootless = map.size() >= 3 && map[2] != "4294967295";
  if (!is_rootless || cache_) return;
  const auto has_owners = [this](const auto& id) { return has_other_owners(layer_path(id)); };
  for (const auto& [id, image] : index.images) {
    if (std::ranges::any_of(image.layers, has_owners)) continue;
    for (const std::string& layer : image.layers) {
      const UniqueFd root(::open(layer_path(layer).c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
      set_layer_flag(root.get(), kLostOwnersFlag);
    }
  }
  for (auto& [id, image] : index.images) {
    image.lost_owners =
        std::ranges::any_of(image.layers, std::bind_front(&ImageDisk::has_lost_owners, this));
  }
}

Result<ImageIndex> ImageDisk::read_index(const DamageReporter& report) const {
  const std::string path = root_ + "/index.json";
  auto current = read_index_file(path);
  if (current) return current;
  const Error error = current.error();
  if (error.code == Code::conflict || error.code == Code::forbidden) return annotate(error, path);
  const auto copy = read_index_file(path + ".copy");
  ImageIndex index = copy ? *copy : ImageIndex();
  adopt_unlisted(index);  // the copy may lack the last change
  if (error.code == Code::not_found && index.layers.empty()) return index;
  log::warn("runtime",
            copy ? "the image index is damaged; restored it from its copy"
                 : "the image index is damaged; recovered the images without their names; pull or "
                   "import them again, or name them with skiff image tag",
            {{"path", path}, {"error", error}, {"images", index.images.size()}});
  if (report) {
    report(path, copy ? "images/index.json was damaged; skiff restores it from its copy"
                      : "images/index.json and its copy were damaged; the images lost their names");
  }
  if (const auto written = write_index(index.encode()); !written) {
    log::warn("runtime", "failed to write the image index", {{"error", written.error()}});
  }
  return index;
}

void ImageDisk::adopt_unlisted(ImageIndex& index) const {
  const std::vector<std::string> blobs = files::list_or_empty(root_ + "/blobs/sha256");
  if (cache_ && blobs.empty()) return;  // a new store
  for (const auto& id : files::list_or_empty(layer_root() + "/layers")) {
    if (is_digest_name(id)) index.layers.try_emplace(id, layer_size(id));
  }
  const auto present = [&](const std::string& id) { return index.layers.contains(id); };
  for (const auto& hex : blobs) {
    const auto text = read_blob(hex);
    if (!text || index.images.contains("sha256:" + hex)) continue;
    const auto config = parse_config(*text);
    if (!config || config->diff_ids.empty() || !std::ranges::all_of(config->diff_ids, present)) {
      continue;
    }
    auto layers = generate_layers(config->diff_ids);
    if (!layers) continue;
    for (const auto& id : *layers) index.layers.try_emplace(id, 0);
    ImageRecord record;
    record.id = "sha256:" + hex;
    record.layers = std::move(*layers);
    record.config = config->config;
    record.access = ImageAccess::only({});  // it may be private
    index.add(std::move(record));
  }
  if (cache_) index.drop_unused_layers({});  // those of other stores
}

Result<void> ImageDisk::write_index(const std::string& encoded) const {
  const std::string json = files::with_checksum(encoded);
  const std::string path = root_ + "/index.json", copy = path + ".copy";
  if (const Result<void> written = files::write_private(path, json); !written) {
    // Removing an image must work on a full disk, so the copy makes room for a smaller index.
    std::error_code ec;
    const bool full = written.error().code == Code::unavailable;
    if (!full || fs::file_size(copy, ec) < json.size() || !fs::remove(copy, ec)) return written;
    SKIFF_CHECK(files::write_private(path, json));
  }
  if (const auto copied = files::write_private(copy, json); !copied) {
    log::warn("runtime", "failed to copy the image index", {{"error", copied.error()}});
  }
  return {};
}

Result<std::string> ImageDisk::read_blob(const std::string& hex) const {
  SKIFF_TRY(std::string content, files::read(blob_path(hex), kMaxStoreFileBytes));
  if (sha256_hex(content) != hex) return invalid(blob_path(hex) + " is damaged");
  return content;
}

Result<void> ImageDisk::write_blob(const std::string& hex, std::string_view content) const {
  if (const auto old = files::read_uncached(blob_path(hex), kMaxStoreFileBytes);
      old && *old == content) {
    return {};
  }
  return files::write_private(blob_path(hex), content);
}

Result<UniqueFd> ImageDisk::hold() const {
  if (service_) return service_->hold();
  return cache_ ? cache_->hold() : UniqueFd();
}

Result<void> ImageDisk::require_layer(const std::string& id) const {
  const auto is_absent = [](const std::string& path) {
    return ::access(path.c_str(), F_OK) != 0 && errno == ENOENT;
  };
  // rm cannot delete the files of a container's other users, but it deletes the checksums.
  if (!is_absent(layer_path(id)) && !(cache_ && is_absent(record_path(id)))) return {};
  return Error{Code::not_found, "the layer sha256:" + id + " was removed"};
}

bool ImageDisk::is_intact(const std::string& id, LayerCheck check) const {
  if (service_) return service_->is_intact(id, check);
  const LayerChecksums record = read_layer_record(record_path(id));
  const std::string path = layer_path(id);
  if (::access(path.c_str(), F_OK) != 0 || needs_owners(path)) return false;
  const LayerChecksums sums = layer_checksums(path, check);
  return (check == LayerCheck::content ? sums.content == record.content
                                       : sums.metadata == record.metadata) ||
         (cache_ && has_unknown_owners(path));
}

bool ImageDisk::has_lost_owners(const std::string& id) const {
  return has_layer_flag(layer_path(id), kLostOwnersFlag);
}

std::uint64_t ImageDisk::layer_size(const std::string& id) const {
  return read_layer_record(record_path(id)).size;
}

void ImageDisk::record_use(const std::string& id) const {
  ::utimensat(AT_FDCWD, record_path(id).c_str(), nullptr, 0);
}

Result<NewLayer> ImageDisk::create_layer(const std::string& id, const Fill& fill) const {
  std::string jail = layer_root() + "/ingest/unpack-XXXXXX";
  if (::mkdtemp(jail.data()) == nullptr) return errno_error(errno, "failed to create " + jail);
  const auto create = [&]() -> Result<NewLayer> {
    const std::string staging = jail + kJailedLayer;
    if (::mkdir(staging.c_str(), 0755) != 0 || ::chmod(staging.c_str(), 0755) != 0) {
      return errno_error(errno, "failed to create " + staging);
    }
    SKIFF_TRY(const std::uint64_t size, fill(jail));
    if (needs_owners(staging)) {  // they are outside the mapped range, so a repetition is no better
      const UniqueFd root(::open(staging.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
      clear_layer_flag(root.get(), kLostOwnersFlag);
    }
    const NewLayer layer{id, size};
    SKIFF_CHECK(commit_layer(staging, layer));
    return layer;
  };
  auto layer = create();
  remove_tree(jail);
  return layer;
}

// Another image may have brought the same layer meanwhile. It may be mounted already, so it is only
// replaced if it differs.
Result<void> ImageDisk::commit_layer(const std::string& staging, const NewLayer& layer) const {
  const std::string target = layer_path(layer.diff_id);
  LayerChecksums sums = layer_checksums(staging, LayerCheck::content);
  sums.size = layer.size;
  const std::string record = sums.encode();
  // Written beside the staging directory, since two threads may store the same layer.
  const std::string new_record = staging + ".record";
  const UniqueFd file(::open(new_record.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (!file) return errno_error(errno, "failed to create " + new_record);
  SKIFF_CHECK(files::write_all(file.get(), record, new_record));
  const auto move = [](const std::string& from, const std::string& to) -> Result<void> {
    if (::rename(from.c_str(), to.c_str()) == 0 || errno == EEXIST || errno == ENOTEMPTY) return {};
    return errno_error(errno, "failed to store " + to);
  };
  const bool exists = ::access(target.c_str(), F_OK) == 0;
  if (exists && cache_ && has_unknown_owners(target)) return {};
  Pace from_device;  // the page cache may hide damage
  const bool is_same =
      exists && !needs_owners(target) &&
      layer_checksums(target, LayerCheck::content, &from_device).content == sums.content;
  // Other stores use a layer as soon as it is in the cache, also after a power cut.
  if (cache_ && !is_same) SKIFF_CHECK(sync_file_system(staging));
  if (!is_same || files::read_or_empty(record_path(layer.diff_id)) != record) {
    SKIFF_CHECK(move(new_record, record_path(layer.diff_id)));
  }
  if (is_same) return {};
  if (exists) {
    log::warn("runtime",
              correct_files(target, staging)
                  ? "replacing a damaged image layer"
                  : "replacing a damaged image layer; restart the containers that use it",
              {{"layer", layer.diff_id}});
    const std::string replaced = fmt::format("{}/ingest/{}{}-{}", layer_root(), replaced_prefix(),
                                             layer.diff_id, SystemRandom().uuid());
    // Other processes must find a layer at every moment.
    SKIFF_CHECK(move(staging, replaced));
    if (::renameat2(AT_FDCWD, replaced.c_str(), AT_FDCWD, target.c_str(), RENAME_EXCHANGE) == 0) {
      return {};
    }
    if (errno != EINVAL) return errno_error(errno, "failed to store " + target);
    SKIFF_CHECK(move(replaced, staging));  // the file system cannot do that
    SKIFF_CHECK(ignore_error(Code::not_found, move(target, replaced)));
  }
  return move(staging, target);
}

Result<NewLayer> ImageDisk::unpack(const ByteSource& source, const std::string& diff_id,
                                   const std::string& digest, const UnpackLimits& limits) const {
  if (service_) {
    SKIFF_TRY(const std::uint64_t size, service_->unpack(source, diff_id, digest));
    return NewLayer{diff_id, size};
  }
  return create_layer(diff_id, [&](const std::string& jail) -> Result<std::uint64_t> {
    // Hashed here, which is in parallel with the child's work.
    Sha256 hash;
    const ByteSource hashed = [&] {
      auto bytes = source();
      if (bytes && !digest.empty()) hash.update({bytes->data(), bytes->size()});
      if (cache_ && !digest.empty()) cache_->report_progress(digest);
      return bytes;
    };
    SKIFF_TRY(const UnpackedLayer layer, confined_
                                             ? unpack_layer_confined(hashed, jail, limits)
                                             : unpack_layer(hashed, jail + kJailedLayer, limits));
    if (const std::string actual = hash.finish(); !digest.empty() && actual != digest) {
      return invalid(fmt::format("layer sha256:{} is corrupt: its bytes have the digest sha256:{}",
                                 digest, actual));
    }
    if (layer.diff_id != diff_id) {
      return invalid(
          fmt::format("a layer is corrupt: unpacked it has the digest sha256:{}, and "
                      "the image's configuration says sha256:{}",
                      layer.diff_id, diff_id));
    }
    return layer.size;
  });
}

Result<NewLayer> ImageDisk::unpack_file(const std::string& path, const std::string& diff_id,
                                        const std::string& digest,
                                        const UnpackLimits& limits) const {
  const UniqueFd fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!fd) return errno_error(errno, "failed to read " + path);
  return unpack(read_from(fd.get()), diff_id, digest, limits);
}

std::vector<std::string> generated_layer_ids(const std::vector<std::string>& diff_ids) {
  std::vector<std::string> ids;
  std::string chain;
  for (const auto& id : diff_ids) {
    chain = sha256_hex(chain + " " + id);
    ids.push_back(sha256_hex("hard links of " + chain));
  }
  ids.push_back(sha256_hex("inherited directories of " + chain));
  return ids;
}

Result<std::vector<std::string>> ImageDisk::generate_layers(
    const std::vector<std::string>& diff_ids) const {
  if (service_) return service_->generate_layers(diff_ids);
  const std::vector<std::string> generated = generated_layer_ids(diff_ids);
  std::vector<std::string> ids, paths;
  const auto append = [&](const std::string& id) {
    ids.push_back(id);
    paths.push_back(layer_path(id));
  };
  // `add` is called with an Extractor and each entry.
  const auto generate = [&](const std::string& id, const auto& entries, auto add) -> Result<void> {
    if (entries.empty()) return {};
    SKIFF_CHECK(create_layer(id, [&](const std::string& jail) -> Result<std::uint64_t> {
      SKIFF_TRY(Extractor out, Extractor::open(jail + kJailedLayer));
      for (const auto& [path, value] : entries) {
        if (!path.empty()) SKIFF_CHECK((out.*add)(path, value));
      }
      SKIFF_CHECK(out.finish());
      return std::uint64_t{0};
    }));
    append(id);
    return {};
  };
  for (std::size_t i = 0; i < diff_ids.size(); ++i) {
    SKIFF_TRY(const LinkList links, lower_links(paths, layer_path(diff_ids[i])));
    append(diff_ids[i]);
    SKIFF_CHECK(generate(generated[i], links, &Extractor::link_outside));
  }
  SKIFF_TRY(const DirectoryList directories, inherited_directories(paths));
  SKIFF_CHECK(generate(generated.back(), directories, &Extractor::add_directory));
  return ids;
}

Result<void> ImageDisk::sync() const {
  if (!cache_) return sync_file_system(root_);
  // commit_layer() has flushed the content, and flushing other programs' data can take long.
  SKIFF_CHECK(files::sync_parent_directory(record_path("")));
  return files::sync_parent_directory(layer_path(""));
}

std::string ImageDisk::discard(const std::string& path) const {
  struct stat s {};
  const bool exists = ::lstat(path.c_str(), &s) == 0;
  std::string trash = fmt::format("{}/ingest/removed-{}", root_, s.st_ino);
  if (exists && ::rename(path.c_str(), trash.c_str()) != 0) remove_tree(path);  // a full disk
  return trash;
}

std::string ImageDisk::discard_layer(const std::string& diff_id) const {
  remove_compressed(diff_id + ".");
  ::unlink(record_path(diff_id).c_str());
  return discard(layer_path(diff_id));
}

std::vector<std::string> ImageDisk::orphans(const std::vector<std::string>& layers,
                                            const std::vector<std::string>& blobs,
                                            std::int64_t oldest) const {
  const std::set<std::string> kept_layers(layers.begin(), layers.end());
  const std::set<std::string> kept_blobs(blobs.begin(), blobs.end());
  std::vector<std::string> orphans;
  for (const auto& name : files::list_or_empty(root_ + "/layers")) {
    if (kept_layers.contains(name)) continue;
    log::info("runtime", "removing a layer that the image index does not list", {{"layer", name}});
    orphans.push_back(root_ + "/layers/" + name);
  }
  for (const auto& name : files::list_or_empty(root_ + "/checksums")) {
    if (!kept_layers.contains(name)) orphans.push_back(root_ + "/checksums/" + name);
  }
  for (const auto& name : files::list_or_empty(root_ + "/blobs/sha256")) {
    if (!kept_blobs.contains(name)) orphans.push_back(blob_path(name));
  }
  for (const auto& name : files::list_or_empty(root_ + "/packed")) {
    const std::string hex = name.substr(0, name.find('.'));
    if (name.ends_with(kImportedSuffix) && !kept_layers.contains(hex) && !kept_blobs.contains(hex))
      orphans.push_back(imported_path(hex));
  }
  for (const auto& name : files::list_or_empty(root_ + "/ingest")) {
    if (may_be_mounted(name)) continue;
    const std::string path = root_ + "/ingest/" + name;
    struct stat s {};
    const bool old = ::stat(path.c_str(), &s) != 0 || s.st_mtime < oldest;
    if (!name.ends_with(".part") || old) orphans.push_back(path);
  }
  return orphans;
}

Result<std::string> ImageDisk::make_builtin(const std::string& hex,
                                            const std::string& executable) const {
  const std::string directory = builtin_path(hex);
  std::error_code error;
  if (fs::exists(directory + "/skiff", error)) return directory;
  const std::string temporary = fmt::format("{}/ingest/builtin-{}", root_, hex);
  remove_tree(temporary);
  if (::mkdir(temporary.c_str(), 0755) != 0)
    return errno_error(errno, "failed to create " + temporary);
  const std::string file = temporary + "/skiff";
  struct stat s {};
  if (::stat(executable.c_str(), &s) != 0)
    return errno_error(errno, "failed to read " + executable);
  const bool usable = (s.st_mode & 0555U) == 0555U;
  // Prefer a hard link. Another file system or an unsuitable mode requires a reflink or a copy.
  if (!usable ||
      ::linkat(AT_FDCWD, executable.c_str(), AT_FDCWD, file.c_str(), AT_SYMLINK_FOLLOW) != 0) {
    const UniqueFd from(::open(executable.c_str(), O_RDONLY | O_CLOEXEC));
    if (!from) return errno_error(errno, "failed to read " + executable);
    const UniqueFd to(::open(file.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0755));
    if (!to) return errno_error(errno, "failed to write " + file);
    SKIFF_CHECK(sys::copy_content(from.get(), to.get(), {.path = file, .size = s.st_size}));
    if (::fchmod(to.get(), 0755) != 0) return errno_error(errno, "failed to write " + file);
  }
  if (::rename(temporary.c_str(), directory.c_str()) != 0 && errno != EEXIST &&
      errno != ENOTEMPTY) {
    return errno_error(errno, "failed to store the built-in image");
  }
  return directory;
}

std::vector<std::string> ImageDisk::builtins() const {
  return files::list_or_empty(root_ + "/builtin");
}

Result<int> ImageDisk::spool(int fd) const {
  std::string path = root_ + "/ingest/spool-XXXXXX";
  UniqueFd file(::mkostemp(path.data(), O_CLOEXEC));
  if (!file) return errno_error(errno, "failed to create a temporary file in " + root_ + "/ingest");
  ::unlink(path.c_str());
  SKIFF_CHECK(files::copy_all(fd, file.get(), "the archive"));
  return file.release();
}

}  // namespace skiff::runtime
