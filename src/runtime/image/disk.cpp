#include "image/disk.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <filesystem>
#include <set>

#include "image/digest.hpp"
#include "image/layer_stack.hpp"
#include "skiff/base/atomic_file.hpp"
#include "skiff/base/files.hpp"
#include "skiff/base/log.hpp"
#include "skiff/base/unique_fd.hpp"

namespace skiff::runtime {
namespace {

namespace fs = std::filesystem;

Result<std::string> read_file(const std::string& path) {
  const UniqueFd fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!fd) return errno_error(errno, "failed to read " + path);
  std::string text;
  std::array<char, 65'536> buffer{};
  for (;;) {
    const ssize_t n = ::read(fd.get(), buffer.data(), buffer.size());
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return errno_error(errno, "failed to read " + path);
    if (n == 0) return text;
    text.append(buffer.data(), static_cast<std::size_t>(n));
  }
}

std::vector<std::string> names_in(const std::string& directory) {
  std::vector<std::string> names;
  std::error_code error;
  for (fs::directory_iterator it(directory, error), end; !error && it != end; it.increment(error)) {
    names.push_back(it->path().filename().string());
  }
  return names;
}

Result<std::string> make_staging_directory(const std::string& root) {
  static std::atomic<std::uint64_t> counter{0};
  std::string directory =
      fmt::format("{}/ingest/unpack-{}-{}", root, ::getpid(), counter.fetch_add(1));
  if (::mkdir(directory.c_str(), 0755) != 0)
    return errno_error(errno, "failed to create " + directory);
  return directory;
}

// Another image may have brought the same layer meanwhile. It may be mounted already, so it is
// kept even if it is empty, in which case rename(2) would replace it.
Result<void> commit_layer(const std::string& staging, const std::string& target) {
  const bool exists = ::access(target.c_str(), F_OK) == 0;
  if (!exists && ::rename(staging.c_str(), target.c_str()) == 0) return {};
  const int number = exists ? EEXIST : errno;
  remove_tree(staging);
  if (number != EEXIST && number != ENOTEMPTY)
    return errno_error(number, "failed to store a layer");
  return {};
}

}  // namespace

void remove_tree(const std::string& path) noexcept {
  std::error_code error;
  fs::remove_all(path, error);
  if (!error) return;
  // Without privilege, directories their owner may not write stand in the way.
  for (fs::recursive_directory_iterator it(path, error), end; !error && it != end;
       it.increment(error)) {
    std::error_code ignored;
    if (it->is_directory(ignored) && !it->is_symlink(ignored)) {
      fs::permissions(it->path(), fs::perms::owner_all, fs::perm_options::add, ignored);
    }
  }
  fs::remove_all(path, error);
  if (error)
    log::warn("runtime", "failed to remove path", {{"path", path}, {"error", error.message()}});
}

Result<std::string> ImageDisk::open() const {
  for (const char* name : {"", "/blobs/sha256", "/layers", "/ingest", "/builtin", "/packed"}) {
    std::error_code error;
    fs::create_directories(root_ + name, error);
    if (error)
      return errno_error(error.value(),
                         "failed to create the image store's directory " + root_ + name);
  }
  // Layers contain untrusted setuid programs, which other local users must not access.
  if (::chmod(root_.c_str(), 0711) != 0) return errno_error(errno, "chmod " + root_);
  if (::chmod((root_ + "/layers").c_str(), 0711) != 0) return errno_error(errno, "chmod layers");
  auto text = read_file(root_ + "/index.json");
  if (!text && text.error().code == Code::not_found) return std::string();
  return text;
}

Result<void> ImageDisk::write_index(const std::string& json) const {
  return files::write_private(root_ + "/index.json", json);
}

Result<void> ImageDisk::write_blob(const std::string& hex, std::string_view content) const {
  std::error_code error;
  if (fs::exists(blob_path(hex), error)) return {};
  return files::write_private(blob_path(hex), content);
}

Result<NewLayer> ImageDisk::unpack(const ByteSource& source, const std::string& diff_id,
                                   const std::string& packed, const UnpackLimits& limits) const {
  SKIFF_TRY(const std::string directory, make_staging_directory(root_));
  auto layer = unpack_layer(source, directory, limits);
  if (layer && !packed.empty() && layer->packed != packed) {
    layer = Error{Code::invalid,
                  fmt::format("layer sha256:{} is corrupt: its bytes have the digest sha256:{}",
                              packed, layer->packed)};
  }
  if (layer && layer->diff_id != diff_id) {
    layer =
        Error{Code::invalid, fmt::format("a layer is corrupt: unpacked it has the digest "
                                         "sha256:{}, and the image's configuration says sha256:{}",
                                         layer->diff_id, diff_id)};
  }
  if (!layer) {
    remove_tree(directory);
    return layer.error();
  }
  SKIFF_CHECK(commit_layer(directory, layer_path(diff_id)));
  return NewLayer{diff_id, layer->size};
}

Result<bool> ImageDisk::make_directory_layer(const std::vector<std::string>& diff_ids,
                                             const std::string& id) const {
  std::vector<std::string> layers;
  for (const auto& diff_id : distinct_layers(diff_ids)) layers.push_back(layer_path(diff_id));
  const DirectoryList directories = inherited_directories(layers);
  if (directories.empty()) return false;
  SKIFF_TRY(const std::string staging, make_staging_directory(root_));
  SKIFF_TRY(auto out, Extractor::open(staging));
  for (const auto& [name, meta] : directories) SKIFF_CHECK(out.add_directory(name, meta));
  SKIFF_CHECK(out.finish());
  SKIFF_CHECK(commit_layer(staging, layer_path(id)));
  return true;
}

Result<NewLayer> ImageDisk::unpack_file(const std::string& path, const std::string& diff_id,
                                        const std::string& packed,
                                        const UnpackLimits& limits) const {
  const UniqueFd fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!fd) return errno_error(errno, "failed to read " + path);
  std::vector<char> buffer(256U << 10U);
  const ByteSource source = [&]() -> Result<std::span<const char>> {
    for (;;) {
      const ssize_t n = ::read(fd.get(), buffer.data(), buffer.size());
      if (n < 0 && errno == EINTR) continue;
      if (n < 0) return errno_error(errno, "failed to read " + path);
      return std::span<const char>(buffer.data(), static_cast<std::size_t>(n));
    }
  };
  return unpack(source, diff_id, packed, limits);
}

Result<void> ImageDisk::sync() const {
  const UniqueFd root(::open(root_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!root || ::syncfs(root.get()) != 0)
    return errno_error(errno, "failed to write the image store");
  return {};
}

void ImageDisk::keep_packed(const std::string& path, const LayerName& layer,
                            PackedRule rule) const {
  struct statvfs disk {};
  const bool has_space = ::statvfs(root_.c_str(), &disk) == 0 &&
                         disk.f_bavail * 100 >= disk.f_blocks * rule.free_percent;
  if (!has_space || ::rename(path.c_str(), packed_path(layer).c_str()) != 0) ::unlink(path.c_str());
  for (const auto& name : names_in(root_ + "/packed")) {
    const std::string old = root_ + "/packed/" + name;
    struct stat s {};
    if (!has_space || (::stat(old.c_str(), &s) == 0 && s.st_mtime < rule.oldest))
      ::unlink(old.c_str());
  }
}

Result<int> ImageDisk::open_packed(const LayerName& layer) const {
  const Error none{Code::not_found, "no such layer"};
  for (const auto* name : {&layer.diff_id, &layer.packed}) {
    if (sha256_of_digest("sha256:" + *name).empty()) return none;
  }
  const int fd = ::open(packed_path(layer).c_str(), O_RDONLY | O_CLOEXEC);
  if (fd < 0) return none;
  return fd;
}

void ImageDisk::drop_packed(const std::string& prefix) const {
  for (const auto& name : names_in(root_ + "/packed")) {
    if (name.starts_with(prefix)) ::unlink((root_ + "/packed/" + name).c_str());
  }
}

void ImageDisk::remove_layer(const std::string& diff_id) const {
  drop_packed(diff_id + ".");
  // Out of sight first: a removal cut short must not leave half a layer in its place.
  const std::string doomed = fmt::format("{}/ingest/removed-{}", root_, diff_id);
  if (::rename(layer_path(diff_id).c_str(), doomed.c_str()) == 0) remove_tree(doomed);
}

std::vector<std::string> ImageDisk::orphans(const std::vector<std::string>& layers,
                                            const std::vector<std::string>& blobs,
                                            std::int64_t oldest) const {
  const std::set<std::string> kept_layers(layers.begin(), layers.end());
  const std::set<std::string> kept_blobs(blobs.begin(), blobs.end());
  std::vector<std::string> orphans;
  for (const auto& name : names_in(root_ + "/layers")) {
    if (!kept_layers.contains(name)) orphans.push_back(layer_path(name));
  }
  for (const auto& name : names_in(root_ + "/blobs/sha256")) {
    if (!kept_blobs.contains(name)) orphans.push_back(blob_path(name));
  }
  for (const auto& name : names_in(root_ + "/ingest")) {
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
  // A link costs nothing; other file systems and odd modes need a copy (shared blocks if they can).
  if (!usable ||
      ::linkat(AT_FDCWD, executable.c_str(), AT_FDCWD, file.c_str(), AT_SYMLINK_FOLLOW) != 0) {
    const UniqueFd from(::open(executable.c_str(), O_RDONLY | O_CLOEXEC));
    if (!from) return errno_error(errno, "failed to read " + executable);
    const UniqueFd to(::open(file.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0755));
    if (!to) return errno_error(errno, "failed to write " + file);
    if (::ioctl(to.get(), FICLONE, from.get()) != 0) {
      for (off_t done = 0; done < s.st_size;) {
        const ssize_t n =
            ::sendfile(to.get(), from.get(), nullptr, static_cast<std::size_t>(s.st_size - done));
        if (n <= 0) return errno_error(n == 0 ? EIO : errno, "failed to copy " + executable);
        done += n;
      }
    }
    if (::fchmod(to.get(), 0755) != 0) return errno_error(errno, "failed to write " + file);
  }
  if (::rename(temporary.c_str(), directory.c_str()) != 0 && errno != EEXIST &&
      errno != ENOTEMPTY) {
    return errno_error(errno, "failed to store the built-in image");
  }
  return directory;
}

std::vector<std::string> ImageDisk::builtins() const { return names_in(root_ + "/builtin"); }

Result<int> ImageDisk::spool(int fd) const {
  std::string path = root_ + "/ingest/spool-XXXXXX";
  UniqueFd file(::mkostemp(path.data(), O_CLOEXEC));
  if (!file) return errno_error(errno, "failed to create a temporary file in " + root_ + "/ingest");
  ::unlink(path.c_str());
  std::vector<char> buffer(256U << 10U);
  for (;;) {
    const ssize_t n = ::read(fd, buffer.data(), buffer.size());
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return errno_error(errno, "failed to read the archive");
    if (n == 0) break;
    SKIFF_CHECK(files::write_all(file.get(), {buffer.data(), static_cast<std::size_t>(n)},
                                 "the archive's copy"));
  }
  return file.release();
}

}  // namespace skiff::runtime
