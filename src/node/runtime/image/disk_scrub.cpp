// The members of ImageDisk that find damage, and the checksums of layers.
#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>

#include <numeric>

#include "image/digest.hpp"
#include "image/disk.hpp"
#include "image/layer_checksums.hpp"
#include "image/layer_stack.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/lib/linux/noatime_view.hpp"

namespace skiff::runtime {
namespace {

constexpr std::uint64_t kBytesPerEntry = 8U << 10U;  // what looking at a file costs a Pace
constexpr std::size_t kMaxScrubbedBytes = 256U << 20U;

std::uint64_t hash_bytes(std::string_view bytes, std::uint64_t hash) {
  return XXH3_64bits_withSeed(bytes.data(), bytes.size(), hash);
}

// Reads from the device if there is a `pace`. An unreadable rest counts as absent.
std::uint64_t hash_file(const std::string& path, std::uint64_t hash, Pace* pace,
                        std::vector<char>& buffer) {
  if (pace != nullptr) {
    (void)files::read_uncached(path, [&](std::string_view chunk) {
      hash = hash_bytes(chunk, hash);
      return pace->spend(chunk.size());
    });
    return hash;
  }
  // Updating the access time would write each inode once more.
  UniqueFd fd(::open(path.c_str(), O_RDONLY | O_NOATIME | O_CLOEXEC));
  if (!fd) fd.reset(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  buffer.resize(files::kUncachedChunkBytes);
  for (ssize_t n = 0; fd && (n = ::read(fd.get(), buffer.data(), buffer.size())) > 0;) {
    hash = hash_bytes({buffer.data(), static_cast<std::size_t>(n)}, hash);
    if (static_cast<std::size_t>(n) < buffer.size()) break;
  }
  return hash;
}

bool have_same_content(const std::string& one, const std::string& other, Pace& pace) {
  std::vector<char> unused;
  return hash_file(one, 0, &pace, unused) == hash_file(other, 0, &pace, unused);
}

Result<void> overwrite_file(const std::string& path, const std::string& source) {
  const UniqueFd from(::open(source.c_str(), O_RDONLY | O_NOFOLLOW | O_CLOEXEC));
  struct stat status {};
  if (!from || ::fstat(from.get(), &status) != 0) return errno_error(errno, source);
  const UniqueFd to(::open(path.c_str(), O_WRONLY | O_NOFOLLOW | O_CLOEXEC));
  if (!to) return errno_error(errno, path);
  SKIFF_CHECK(files::copy_all(from.get(), to.get(), source));
  const timespec times[] = {status.st_atim, status.st_mtim};
  if (::ftruncate(to.get(), status.st_size) == 0 && ::futimens(to.get(), times) == 0) return {};
  return errno_error(errno, path);
}

// Other content would change nearly all digits.
bool is_mangled_checksum(std::string_view recorded, std::string_view actual) {
  if (recorded.size() != actual.size() ||
      recorded.find_first_not_of("0123456789abcdef") != recorded.npos)
    return true;
  return std::inner_product(actual.begin(), actual.end(), recorded.begin(), 0, std::plus(),
                            std::not_equal_to()) <= 4;
}

}  // namespace

LayerChecksums layer_checksums(const std::string& layer, LayerCheck check, Pace* pace) {
  std::uint64_t metadata = 0, content = 0, size = 0;
  std::vector<char> buffer;
  const auto visit = [&](const std::string& path, const struct stat& st, const std::string& file) {
    if (pace != nullptr && !pace->spend(kBytesPerEntry)) return false;
    std::uint64_t hash = 0;
    const auto add = [&hash](std::string_view bytes) { hash = hash_bytes(bytes, hash); };
    add(fmt::format("{} {} {} {} {}", path, st.st_mode, st.st_uid, st.st_gid, st.st_rdev));
    if (S_ISREG(st.st_mode)) {
      add(fmt::format("{} {} {}", st.st_size, st.st_mtim.tv_sec, st.st_mtim.tv_nsec));
      size += static_cast<std::uint64_t>(st.st_size) / std::max<std::uint64_t>(st.st_nlink, 1);
    }
    if (S_ISLNK(st.st_mode)) add(links_in(AT_FDCWD, "")(file).value_or(""));
    metadata += hash;
    if (check != LayerCheck::content) return true;
    for (const auto& [name, value] : image_xattrs(file)) add(name + '=' + value);
    add(S_ISDIR(st.st_mode) && has_layer_flag(file, kOpaqueFlag) ? "opaque" : "");
    content += S_ISREG(st.st_mode) && st.st_size > 0 ? hash_file(file, hash, pace, buffer) : hash;
    return true;
  };
  // Marker files count as what they stand for, so an import can convert a layer. To release 0.2.0,
  // which cannot use them, such a layer looks damaged.
  const bool may_have_markers = has_marker_files({layer});
  sys::for_each_entry(layer, [&](const std::string& path, const struct stat& st) {
    if (!may_have_markers) return visit(path, st, layer + path);
    const auto [parent, name] = split_path(path);
    if (!is_marker(name, st)) return visit(path, st, layer + path);
    if (name.starts_with(flag_marker(""))) return true;
    struct stat native = st;
    if (st.st_size == 0) native.st_mode = S_IFCHR;
    return visit(parent + "/" + name.substr(kWhiteoutPrefix.size()), native, layer + path);
  });
  return {size, fmt::format("{:016x}", metadata), fmt::format("{:016x}", content)};
}

LayerChecksums LayerChecksums::parse(std::string_view text) {
  const auto fields = split_nonempty<std::string>(text, " \n");
  if (fields.size() != 3) return {};
  return {parse_integer<std::uint64_t>(fields[0]).value_or(0), fields[1], fields[2]};
}

std::string LayerChecksums::encode() const {
  return fmt::format("{} {} {}\n", size, metadata, content);
}

bool correct_files(const std::string& damaged, const std::string& intact) {
  bool corrected = true;
  Pace unlimited;
  sys::for_each_entry(intact, [&](const std::string& path, const struct stat& st) {
    struct stat old {};
    if (::lstat((damaged + path).c_str(), &old) != 0 || old.st_mode != st.st_mode) {
      corrected = false;
      return false;  // so that no symlink in the damaged layer is followed
    }
    if (!S_ISREG(st.st_mode)) return true;
    if (have_same_content(damaged + path, intact + path, unlimited)) return true;
    // A write clears the set-user-ID bits and capabilities, which only takes privileges away.
    if (!overwrite_file(damaged + path, intact + path)) corrected = false;
    return true;
  });
  return corrected;
}

std::optional<bool> ImageDisk::scrub_layer(const std::string& id, Pace* pace,
                                           const DamageReporter& report) const {
  if (::access(layer_path(id).c_str(), F_OK) != 0)
    return files::is_lost(errno_error(errno, id)) ? std::optional(false) : std::nullopt;
  LayerChecksums record, sums;
  // Once more, in case the layer was being replaced, or a read failed for a lack of memory.
  for (int attempt = 0; attempt < 2; ++attempt) {
    const Result<std::string> text = files::read_uncached(record_path(id));
    if (!text && !files::is_lost(text.error())) return std::nullopt;
    record = LayerChecksums::parse(text ? *text : "");
    // Of the layer alone: a view of the store would lack a file system that is mounted on layers/.
    std::optional<sys::NoatimeView> view;
    sums = layer_checksums(pace != nullptr ? view.emplace(layer_path(id)).path() : layer_path(id),
                           LayerCheck::content, pace);
    if (pace != nullptr && pace->is_stopped()) return std::nullopt;
    if (sums.content == record.content && sums.metadata == record.metadata) return true;
  }
  if (::access(layer_path(id).c_str(), F_OK) != 0 || has_unknown_owners(layer_path(id)))
    return std::nullopt;
  if (!is_mangled_checksum(record.content, sums.content)) return false;
  if (!files::write_private(record_path(id), sums.encode())) return std::nullopt;
  report("", fmt::format("the checksum of the layer sha256:{:.12} was damaged or missing; skiff "
                         "computed it from the layer",
                         id));
  return true;
}

void ImageDisk::scrub_index(const ImageIndex& index, const DamageReporter& report) const {
  for (const char* name : {"index.json", "index.json.copy"}) {
    const std::string path = root_ + "/" + name;
    const Result<std::string> text = files::read_uncached(path, kMaxScrubbedBytes);
    if (text ? parse_index(*text).has_value() : !files::is_lost(text.error())) continue;
    // A full disk leaves no copy.
    const bool is_absent = !text && text.error().code == Code::not_found;
    if (is_absent && index.images.empty()) continue;
    if (!is_absent || name == std::string_view("index.json"))
      report(path, fmt::format("images/{} was damaged; skiff rewrites it from memory", name));
    if (const Result<void> written = write_index(index.encode()); !written)
      log::warn("runtime", "failed to write the image index", {{"error", written.error()}});
    return;
  }
}

std::vector<std::string> ImageDisk::scrub_blobs(const ImageIndex& index,
                                                const DamageReporter& report) const {
  const auto is_lost = [this](const std::string& hex) {
    const Result<std::string> text = files::read_uncached(blob_path(hex), kMaxScrubbedBytes);
    return text ? sha256_hex(*text) != hex : files::is_lost(text.error());
  };
  std::vector<std::string> lost;
  for (const auto& [id, image] : index.images) {
    if (is_lost(sha256_digest_hex(id))) lost.push_back(sha256_digest_hex(id));
    const std::string path = blob_path(image.manifest);
    if (image.manifest.empty() || ::access(path.c_str(), F_OK) != 0 || !is_lost(image.manifest))
      continue;
    report(path, fmt::format("the manifest of the image {:.19} was damaged; skiff removed it, and "
                             "the next pull fetches it",
                             id));
    ::unlink(path.c_str());
  }
  return lost;
}

void ImageDisk::scrub_builtin(const std::string& hex, const std::string& tag,
                              const std::string& executable, Pace& pace,
                              const DamageReporter& report) const {
  const std::string file = builtin_path(hex) + "/skiff";
  struct stat program {};
  struct stat copy {};
  // An upgrade replaces the program before this process ends.
  if (::stat(executable.c_str(), &program) != 0 || builtin_id(tag, program) != hex) return;
  const bool is_link = ::stat(file.c_str(), &copy) == 0 && copy.st_dev == program.st_dev &&
                       copy.st_ino == program.st_ino;
  if (is_link || have_same_content(file, executable, pace) || pace.is_stopped()) return;
  remove_tree(discard(builtin_path(hex)));
  if (const Result<std::string> made = make_builtin(hex, executable); !made) {
    log::error("runtime", "failed to repair a built-in image", {{"error", made.error()}});
    return;
  }
  report("", "the built-in image " + tag + " was damaged; skiff copied it from " + executable);
}

}  // namespace skiff::runtime
