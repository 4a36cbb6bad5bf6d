#include "image/archive.hpp"

#include <archive.h>
#include <archive_entry.h>
#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <set>

#include "image/digest.hpp"
#include "image/extract.hpp"
#include "image/zstd.hpp"

namespace skiff::runtime {

void ArchiveDeleter::operator()(archive* a) const noexcept { archive_read_free(a); }

void add_filters(archive* a) {
  archive_read_support_filter_none(a);
  archive_read_support_filter_gzip(a);
  archive_read_support_filter_xz(a);
  archive_read_support_filter_bzip2(a);
}

Error archive_error(archive* a, std::string_view what) {
  const char* text = archive_error_string(a);
  const int number = archive_errno(a);
  if (number == ENOSPC || number == EDQUOT) return errno_error(number, what);
  return {Code::invalid, fmt::format("{}: {}", what, text == nullptr ? "corrupt archive" : text)};
}

namespace {

// As stored, whatever the encoding. This relies on the "C" locale: under a UTF-8 locale, libarchive
// would normalize names to NFC.
std::string entry_name(archive_entry* entry) {
  if (const char* raw = archive_entry_pathname(entry); raw != nullptr) return raw;
  const char* utf8 = archive_entry_pathname_utf8(entry);
  return utf8 == nullptr ? "" : utf8;
}

// Null unless it is a hard link.
const char* entry_hard_link(archive_entry* entry) {
  const char* raw = archive_entry_hardlink(entry);
  return raw != nullptr ? raw : archive_entry_hardlink_utf8(entry);
}

std::string entry_symlink(archive_entry* entry) {
  if (const char* raw = archive_entry_symlink(entry); raw != nullptr) return raw;
  const char* utf8 = archive_entry_symlink_utf8(entry);
  return utf8 == nullptr ? "" : utf8;
}

constexpr std::size_t kMaxDocumentBytes = 64U << 20U;  // all of one archive's documents together
constexpr std::uint64_t kMaxArchiveEntries = 100'000;
constexpr std::size_t kMaxArchiveImages = 1000;

// A pass over the archive's entries.
class EntryReader {
 public:
  explicit EntryReader(int fd) : fd_(fd), reader_(archive_read_new()) {
    add_filters(reader_.get());
    archive_read_support_format_tar(reader_.get());
  }
  Result<void> open() {
    if (::lseek(fd_, 0, SEEK_SET) < 0) return errno_error(errno, "failed to read the archive");
    std::string start(kZstdMagicBytes, '\0');
    if (::pread(fd_, start.data(), start.size(), 0) > 0 && is_zstd(start))
      zstd_.emplace(read_from(fd_));
    const int status = zstd_
                           ? archive_read_open(reader_.get(), &*zstd_, nullptr, read_zstd, nullptr)
                           : archive_read_open_fd(reader_.get(), fd_, 128U << 10U);
    if (status != ARCHIVE_OK) return error();
    return {};
  }
  // Null at the end.
  Result<archive_entry*> next() {
    archive_entry* entry = nullptr;
    const int got = archive_read_next_header(reader_.get(), &entry);
    if (got == ARCHIVE_EOF) return static_cast<archive_entry*>(nullptr);
    if (got < ARCHIVE_WARN) return error();
    return entry;
  }
  Result<std::size_t> read(char* to, std::size_t size) {
    const la_ssize_t n = archive_read_data(reader_.get(), to, size);
    if (n < 0) return error();
    return static_cast<std::size_t>(n);
  }
  Error error() { return archive_error(reader_.get(), "not a readable image archive"); }

 private:
  static la_ssize_t read_zstd(archive* a, void* zstd, const void** out) {
    const auto bytes = static_cast<ZstdReader*>(zstd)->read();
    if (!bytes) {
      archive_set_error(a, EIO, "%s", bytes.error().message.c_str());
      return ARCHIVE_FATAL;
    }
    *out = bytes->data();
    return std::ssize(*bytes);
  }

  int fd_;
  std::optional<ZstdReader> zstd_;
  ArchiveReader reader_;
};

bool looks_like_json(std::string_view head) {
  const auto at = head.find_first_not_of(" \t\r\n");
  return at != std::string_view::npos && (head[at] == '{' || head[at] == '[');
}

// The target of a link, relative to where the link is.
std::string resolve_link_target(const std::string& name, const std::string& target) {
  if (target.starts_with('/')) return clean_path(target).has_value() ? *clean_path(target) : "";
  const auto slash = name.rfind('/');
  const auto path = (slash == std::string::npos ? "" : name.substr(0, slash + 1)) + target;
  auto clean = clean_path(path);
  return clean ? *clean : "";
}

}  // namespace

Result<ImageArchive> ImageArchive::open(int fd, const UnpackLimits& limits,
                                        std::string architecture) {
  ImageArchive archive(fd, limits);
  SKIFF_CHECK(archive.scan());
  SKIFF_CHECK(archive.read_images(architecture));
  return archive;
}

Result<void> ImageArchive::scan() {
  EntryReader reader(fd_);
  SKIFF_CHECK(reader.open());
  std::size_t total = 0;
  for (std::uint64_t count = 0;; ++count) {
    SKIFF_TRY(auto* const entry, reader.next());
    if (entry == nullptr) return {};
    if (count >= kMaxArchiveEntries) {
      return Error{Code::too_large, "the archive has too many entries to be an image"};
    }
    const auto name = clean_path(entry_name(entry));
    if (!name || name->empty()) continue;
    if (total > kMaxDocumentBytes) {
      return Error{Code::too_large, "the archive has too many documents to be an image"};
    }
    if (const char* target = entry_hard_link(entry); target != nullptr) {
      if (auto clean = clean_path(target)) total += name->size() + (links_[*name] = *clean).size();
      continue;
    }
    if (archive_entry_filetype(entry) == AE_IFLNK) {
      total +=
          name->size() + (links_[*name] = resolve_link_target(*name, entry_symlink(entry))).size();
      continue;
    }
    const auto size = archive_entry_size(entry);
    if (archive_entry_filetype(entry) != AE_IFREG || size <= 0 ||
        static_cast<std::uint64_t>(size) > limits_.document_bytes) {
      continue;
    }
    std::string text(static_cast<std::size_t>(size), '\0');
    std::size_t bytes_read = 0;
    while (bytes_read < text.size()) {
      SKIFF_TRY(const auto n, reader.read(text.data() + bytes_read, text.size() - bytes_read));
      if (n == 0) break;
      bytes_read += n;
      if (!looks_like_json(std::string_view(text).substr(0, std::min<std::size_t>(bytes_read, 64))))
        break;
    }
    if (bytes_read < text.size() || !looks_like_json(text)) continue;
    total += name->size() + text.size();
    documents_[*name] = std::move(text);
  }
}

std::string ImageArchive::follow_links(std::string name) const {
  // Old docker archives link equal layers to each other.
  for (int hops = 0; hops < 32; ++hops) {
    const auto it = links_.find(name);
    if (it == links_.end()) break;
    name = it->second;
  }
  return name;
}

Result<std::string> ImageArchive::document(const std::string& name) const {
  const auto clean = clean_path(name);
  const auto it = clean ? documents_.find(follow_links(*clean)) : documents_.end();
  if (it == documents_.end()) {
    return invalid(
        fmt::format("the archive is incomplete: it has no {} (or that is not JSON)", name));
  }
  return it->second;
}

// Many images can refer to the same large document (CVE-2023-25153).
Result<void> ImageArchive::add_image(ArchivedImage image) {
  image_bytes_ += image.config.size() + image.manifest.size();
  if (images_.size() == kMaxArchiveImages || image_bytes_ > kMaxDocumentBytes) {
    return Error{Code::too_large, "the archive lists too many images; split it"};
  }
  images_.push_back(std::move(image));
  return {};
}

Result<void> ImageArchive::read_images(const std::string& architecture) {
  // Newer docker writes both; only manifest.json has all the names.
  if (const auto manifest_json = document("manifest.json")) {
    SKIFF_CHECK(read_docker_manifest(*manifest_json));
    add_layout_digests(architecture);
    return {};
  }
  if (const auto index = document("index.json")) return read_oci_layout(*index, architecture);
  return Error{Code::invalid,
               "not an image archive: it has neither manifest.json (docker save) nor index.json "
               "(OCI layout)"};
}

Result<void> ImageArchive::read_docker_manifest(const std::string& manifest_json) {
  SKIFF_TRY(const auto entries, parse_docker_manifest(manifest_json));
  for (const auto& entry : entries) {
    ArchivedImage image;
    SKIFF_TRY(image.config, document(entry.config));
    SKIFF_TRY(image.parsed, parse_config(image.config));
    for (const auto& layer : entry.layers) {
      SKIFF_TRY(const auto clean, clean_path(layer));
      image.layers.push_back(follow_links(clean));
    }
    image.tags = entry.tags;
    SKIFF_CHECK(add_image(std::move(image)));
  }
  return {};
}

Result<void> ImageArchive::read_oci_layout(const std::string& index,
                                           const std::string& architecture) {
  SKIFF_TRY(const auto top, parse_manifest(index));
  for (const auto& d : top.manifests) {
    std::vector<std::string> tags;
    // ref.name is often a bare tag; use it only if it looks like an image name.
    if (!d.name.empty()) {
      tags.push_back(d.name);
    } else if (d.ref_name.find_first_of("/:") != std::string::npos) {
      tags.push_back(d.ref_name);
    }
    const bool other_platform =
        !d.os.empty() && (d.os != "linux" || d.architecture != architecture);
    if (other_platform && top.manifests.size() > 1) continue;
    SKIFF_TRY(auto image, read_image(d, architecture));
    image.tags = std::move(tags);
    SKIFF_CHECK(add_image(std::move(image)));
  }
  if (images_.empty()) {
    return Error{Code::invalid, fmt::format("the archive has no image for linux/{}", architecture)};
  }
  return {};
}

// The OCI layout beside a manifest.json is optional, and may list images that are not included.
void ImageArchive::add_layout_digests(const std::string& architecture) {
  const auto index = document("index.json");
  if (!index) return;
  const auto top = parse_manifest(*index);
  if (!top || top->manifests.size() > kMaxArchiveImages) return;
  for (const auto& d : top->manifests) {
    const auto listed = read_image(d, architecture);
    for (auto& image : images_) {
      if (!listed || listed->config != image.config) continue;
      image.digests.insert(image.digests.end(), listed->digests.begin(), listed->digests.end());
    }
  }
}

Result<ArchivedImage> ImageArchive::read_image(const Descriptor& descriptor,
                                               const std::string& architecture) const {
  const auto blob = [](const std::string& digest) {
    return "blobs/sha256/" + sha256_digest_hex(digest);
  };
  ArchivedImage image;
  const auto read_manifest = [&](const std::string& digest) -> Result<std::string> {
    SKIFF_TRY(auto content, document(blob(digest)));
    if ("sha256:" + sha256_hex(content) != digest) {
      return Error{Code::invalid, "damaged image: a manifest does not match its digest " + digest};
    }
    image.digests.push_back(digest);
    return content;
  };
  SKIFF_TRY(auto text, read_manifest(descriptor.digest));
  SKIFF_TRY(auto manifest, parse_manifest(text));
  if (manifest.index) {
    const auto* chosen = choose_platform(manifest.manifests, architecture);
    if (chosen == nullptr) {
      return invalid(fmt::format("the archive has no image for linux/{}", architecture));
    }
    SKIFF_TRY(text, read_manifest(chosen->digest));
    SKIFF_TRY(manifest, parse_manifest(text));
    if (manifest.index) return Error{Code::invalid, "corrupt image: nested image index"};
  }
  SKIFF_TRY(image.config, document(blob(manifest.config.digest)));
  if ("sha256:" + sha256_hex(image.config) != manifest.config.digest) {
    return Error{Code::invalid, "corrupt image: its configuration does not match its digest"};
  }
  SKIFF_TRY(image.parsed, parse_config(image.config));
  image.manifest = std::move(text);
  for (const auto& l : manifest.layers) image.layers.push_back(follow_links(blob(l.digest)));
  return image;
}

Result<void> ImageArchive::read_layers(
    const std::vector<std::string>& names,
    const std::function<Result<void>(const std::string&, const ByteSource&)>& layer) {
  std::set<std::string> wanted(names.begin(), names.end());
  EntryReader reader(fd_);
  SKIFF_CHECK(reader.open());
  std::vector<char> buffer(256U << 10U);
  const ByteSource source = [&]() -> Result<std::span<const char>> {
    SKIFF_TRY(const auto n, reader.read(buffer.data(), buffer.size()));
    return std::span<const char>(buffer.data(), n);
  };
  while (!wanted.empty()) {
    SKIFF_TRY(auto* const entry, reader.next());
    if (entry == nullptr) break;
    if (archive_entry_filetype(entry) != AE_IFREG || entry_hard_link(entry) != nullptr) continue;
    const auto name = clean_path(entry_name(entry));
    if (!name || wanted.erase(*name) == 0) continue;
    SKIFF_CHECK(layer(*name, source));
  }
  if (wanted.empty()) return {};
  return invalid(fmt::format("the archive is incomplete: it has no {}", *wanted.begin()));
}

}  // namespace skiff::runtime
