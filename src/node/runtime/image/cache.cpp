#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "image/digest.hpp"
#include "image/disk.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/stored_formats.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/node/runtime/image_cache.hpp"

namespace skiff::runtime {
namespace {

constexpr std::uint64_t kMaxNoteBytes = 64U << 20U;  // of all notes
constexpr std::uint64_t kNoteOverheadBytes = 4096;

struct CacheEntry {
  std::string name;
  std::pair<std::int64_t, std::int64_t> last_use{};
  std::uint64_t bytes = 0;
};

// The modification time of `path` records the last use.
CacheEntry cache_entry(std::string name, const std::string& path) {
  struct stat st {};
  if (::stat(path.c_str(), &st) != 0) return {std::move(name)};
  return {std::move(name),
          {st.st_mtim.tv_sec, st.st_mtim.tv_nsec},
          static_cast<std::uint64_t>(st.st_size)};
}

// Removes the most recently used entries that fit into `bytes` from the list.
void spare_newest(std::vector<CacheEntry>& entries, std::uint64_t bytes) {
  std::ranges::sort(entries, {}, &CacheEntry::last_use);
  for (; bytes != 0 && !entries.empty() && entries.back().bytes <= bytes; entries.pop_back()) {
    bytes -= entries.back().bytes;
  }
}

void touch_file(const std::string& path) { ::utimensat(AT_FDCWD, path.c_str(), nullptr, 0); }

// Fails with not_found if the directory is missing, or was removed by the lock's previous holder.
Result<UniqueFd> lock_cache_directory(const std::string& path, int operation) {
  UniqueFd fd(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!fd) return errno_error(errno, "failed to open the image cache " + path);
  while (::flock(fd.get(), operation) != 0) {
    if (errno == EWOULDBLOCK) return Error{Code::conflict, "the image cache is in use"};
    if (errno != EINTR) return errno_error(errno, "failed to lock the image cache " + path);
  }
  struct stat locked {};
  struct stat named {};
  if (::fstat(fd.get(), &locked) == 0 && ::stat(path.c_str(), &named) == 0 &&
      locked.st_ino == named.st_ino) {
    SKIFF_CHECK(formats::kImageCache.check_directory(path));
    return fd;
  }
  return Error{Code::not_found, "the image cache " + path + " was removed"};
}

}  // namespace

Result<UniqueFd> ImageCache::hold() const {
  // A prune takes moments, unless its process is suspended.
  constexpr int kPollMicroseconds = 10'000, kMaxPolls = 6'000;
  for (int polls = 0;; ++polls) {
    SKIFF_CHECK(files::make_private_directory(root_));
    Result<UniqueFd> lock = lock_cache_directory(root_, LOCK_SH | LOCK_NB);
    if (!lock && (lock.error().code == Code::not_found || lock.error().code == Code::conflict)) {
      if (polls == kMaxPolls) {
        return Error{Code::conflict, "failed to use the image cache " + root_ +
                                         ": a prune has locked it for a minute; end that process"};
      }
      ::usleep(kPollMicroseconds);
      continue;
    }
    if (!lock) return lock;
    for (const char* name : {"/layers", "/checksums", "/ingest", "/notes", "/claims", "/trash"}) {
      SKIFF_CHECK(files::make_private_directory(root_ + name));
    }
    formats::kImageCache.mark_directory(root_);
    return lock;
  }
}

Result<UniqueFd> ImageCache::try_lock() const {
  return lock_cache_directory(root_, LOCK_EX | LOCK_NB);
}

std::optional<std::string> ImageCache::recall(std::string_view key) const {
  const std::string path = root_ + "/notes/" + sha256_hex(key);
  Result<std::string> text = files::read(path, kMaxNoteBytes);
  if (!text) return std::nullopt;
  touch_file(path);
  return std::move(*text);
}

void ImageCache::remember(std::string_view key, std::string_view text) const {
  files::AtomicFile file(root_ + "/notes/" + sha256_hex(key));
  Result<void> written = file.open();
  if (written) written = file.write(text);
  if (written && !text.empty()) written = file.sync();
  if (written) written = file.commit();
  if (written || written.error().code == Code::conflict) return;  // another process writes it
  log::warn("runtime", "failed to write to the image cache", {{"error", written.error()}});
}

Result<ImageCache::Claim> ImageCache::try_claim(const std::string& digest) const {
  const std::string path = root_ + "/claims/" + digest;
  UniqueFd fd(::open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
  if (!fd) return errno_error(errno, "failed to create " + path);
  if (::flock(fd.get(), LOCK_EX | LOCK_NB) == 0) {
    report_progress(digest, 0);  // replaces the count of an earlier download
    return Claim{std::move(fd), ""};
  }
  if (errno != EWOULDBLOCK) return errno_error(errno, "failed to lock " + path);
  const auto [seconds, nanoseconds] = cache_entry(digest, path).last_use;
  const Result<std::string> count = files::read(path);
  return Claim{UniqueFd(), fmt::format("{}.{}", seconds, nanoseconds),
               count ? parse_integer<std::uint64_t>(trim(*count)).value_or(0) : 0};
}

void ImageCache::report_progress(const std::string& digest,
                                 std::optional<std::uint64_t> bytes) const {
  const std::string path = root_ + "/claims/" + digest;
  if (!bytes) return touch_file(path);
  const UniqueFd fd(::open(path.c_str(), O_WRONLY | O_NOFOLLOW | O_CLOEXEC));
  // With a fixed width it needs no truncation, during which a reader would find nothing.
  if (!fd || !files::write_all(fd.get(), fmt::format("{:20}", *bytes), path)) touch_file(path);
}

ImageCache::Usage ImageCache::usage(const std::set<std::string>& used) const {
  const ImageDisk disk(root_, true);
  Usage out;
  for (const std::string& id : files::list_or_empty(root_ + "/layers")) {
    Amount& amount = used.contains(id) ? out.used : out.unused;
    ++amount.layers;
    amount.bytes += disk.layer_size(id);
  }
  return out;
}

Result<ImageCache::Usage> ImageCache::discard_unused(const std::set<std::string>& used,
                                                     std::uint64_t kept_bytes) const {
  const ImageDisk disk(root_, true);
  SKIFF_CHECK(files::make_private_directory(trash()));
  const auto discard = [this](const std::string& path) -> Result<void> {
    struct stat st {};
    if (::lstat(path.c_str(), &st) != 0) return {};
    const std::string target = fmt::format("{}/{}", trash(), st.st_ino);
    if (::rename(path.c_str(), target.c_str()) == 0) return {};
    return errno_error(errno, "failed to remove " + path);
  };
  std::vector<CacheEntry> layers, notes;
  for (const std::string& id : files::list_or_empty(root_ + "/layers")) {
    if (used.contains(id)) {
      disk.record_use(id);
    } else {
      layers.push_back(cache_entry(id, disk.record_path(id)));
      layers.back().bytes = disk.layer_size(id) + kNoteOverheadBytes;
    }
  }
  spare_newest(layers, kept_bytes);
  Amount discarded;
  for (const CacheEntry& layer : layers) {
    SKIFF_CHECK(discard(disk.layer_path(layer.name)));
    ++discarded.layers;
    discarded.bytes += layer.bytes - kNoteOverheadBytes;
  }
  // After a power cut, a layer must not be back with a part of its files.
  if (!layers.empty()) SKIFF_CHECK(files::sync_parent_directory(root_ + "/layers/"));
  for (const std::string& id : files::list_or_empty(root_ + "/checksums")) {
    if (::access(disk.layer_path(id).c_str(), F_OK) != 0) ::unlink(disk.record_path(id).c_str());
  }
  for (const std::string& name : files::list_or_empty(root_ + "/ingest")) {
    if (!may_be_mounted(name)) SKIFF_CHECK(discard(root_ + "/ingest/" + name));
  }
  for (const std::string& name : files::list_or_empty(root_ + "/claims")) {
    ::unlink((root_ + "/claims/" + name).c_str());
  }
  for (const std::string& name : files::list_or_empty(root_ + "/notes")) {
    notes.push_back(cache_entry(name, root_ + "/notes/" + name));
    notes.back().bytes += kNoteOverheadBytes;
  }
  Usage out = usage(used);
  spare_newest(notes, out.used.layers + out.unused.layers == 0 ? 0 : kMaxNoteBytes);
  for (const CacheEntry& note : notes) ::unlink((root_ + "/notes/" + note.name).c_str());
  out.discarded = discarded;
  return out;
}

Result<void> ImageCache::merge(const std::string& directory) const {
  for (const std::string part : {"/checksums/", "/layers/", "/notes/"}) {
    SKIFF_TRY(const std::vector<std::string> names, files::list(directory + part));
    for (const std::string& name : names) {
      const std::string from = directory + part + name, to = root_ + part + name;
      if (::access(to.c_str(), F_OK) == 0 || ::rename(from.c_str(), to.c_str()) == 0) continue;
      if (errno != EEXIST && errno != ENOTEMPTY) return errno_error(errno, "failed to store " + to);
    }
  }
  return {};
}

Result<std::set<std::string>> layers_of_store(const std::string& store) {
  std::set<std::string> out;
  // A store whose index is lost goes on with the copy.
  for (const char* name : {"/index.json", "/index.json.copy"}) {
    const Result<ImageIndex> index = read_index_file(store + name);
    if (!index && index.error().code == Code::not_found) continue;
    if (!index) return annotate(index.error(), store + name);
    for (const auto& [id, size] : index->layers) out.insert(id);
    break;
  }
  return out;
}

Result<StoredImage> read_stored_image(const std::string& store, const std::string& ref) {
  const std::string registry = "docker.io";
  SKIFF_TRY(const ImageIndex index, read_index_file(store + "/index.json"));
  const ImageRecord* record = index.find(ref, registry);
  if (record == nullptr) return Error{Code::not_found, store + " has no image " + ref};
  const auto config = ImageDisk(store, true).read_blob(sha256_digest_hex(record->id));
  return StoredImage{record->id, config ? *config : "", record->origin_of(ref, registry),
                     record->lost_owners};
}

Result<void> keep_stored_tags(const std::string& store) {
  Result<ImageIndex> index = read_index_file(store + "/index.json");
  if (!index) index = read_index_file(store + "/index.json.copy");
  if (!index) return {};  // it has no tags, or has lost them, which its node reports
  index->records_origins = true;
  for (auto& [id, record] : index->images) {
    for (auto& [tag, origin] : record.origins) {
      if (origin == TagOrigin::pulled) origin = TagOrigin::chosen;
      if (origin == TagOrigin::host) origin = TagOrigin::loaded;
    }
  }
  return ImageDisk(store, true).write_index(index->encode());
}

}  // namespace skiff::runtime
