// A reader for bbolt's file format, version 2, little-endian. Debian has no C library for it.
#include <cstring>
#include <functional>
#include <optional>

#include "datastore.hpp"
#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/grpc/message.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::migrate {
namespace {

constexpr std::size_t kDigestSize = 32;
constexpr std::size_t kPageHeaderSize = 16;  // ID (8), flags (2), count (2), overflow pages (4)
constexpr std::size_t kElementSize = 16;
constexpr std::size_t kBucketHeaderSize = 16;  // root page (8), sequence (8)
constexpr std::size_t kMetaChecksumOffset = 56;
constexpr std::uint32_t kBoltMagic = 0xED0CDAED;
constexpr std::uint16_t kBranchPage = 1;
constexpr std::uint16_t kLeafPage = 2;
constexpr int kMaxTreeDepth = 64;
// The key of a version is its revision (8, big-endian), '_', a counter (8), and 't' for a deletion.
constexpr std::size_t kVersionKeySize = 17;

Error malformed_snapshot() { return invalid("its pages are malformed"); }

Result<std::string_view> slice(std::string_view bytes, std::uint64_t offset, std::uint64_t size) {
  if (offset > bytes.size() || size > bytes.size() - offset) return malformed_snapshot();
  return bytes.substr(offset, size);
}

// The caller has checked the bounds.
template <class T>
T load(std::string_view bytes, std::size_t offset) {
  T value;
  std::memcpy(&value, bytes.data() + offset, sizeof value);
  return value;
}

class BoltFile {
 public:
  using Visitor = std::function<Result<void>(std::string_view key, std::string_view value)>;

  explicit BoltFile(std::string_view bytes) : bytes_(bytes), elements_left_(bytes.size()) {}

  // Visits the entries of a top-level bucket in key order.
  Result<void> visit_bucket(std::string_view name, const Visitor& visit) {
    SKIFF_TRY(const std::uint64_t root, read_meta_pages());
    std::string_view bucket;
    SKIFF_CHECK(visit_page(root, 0, [&](std::string_view key, std::string_view value) {
      if (key == name) bucket = value;
      return Result<void>();
    }));
    if (bucket.size() < kBucketHeaderSize) return malformed_snapshot();
    const auto page = load<std::uint64_t>(bucket, 0);
    // A small bucket is stored inline.
    if (page == 0) return visit_elements(bucket.substr(kBucketHeaderSize), 0, visit);
    return visit_page(page, 0, visit);
  }

 private:
  // The first two pages are written alternately. Returns the root page that the newer one names.
  Result<std::uint64_t> read_meta_pages() {
    std::uint64_t root = 0;
    std::optional<std::uint64_t> newest;
    for (const std::uint64_t page : {0U, 1U}) {
      SKIFF_TRY(const auto meta,
                slice(bytes_, page * page_size_ + kPageHeaderSize, kMetaChecksumOffset + 8));
      if (load<std::uint32_t>(meta, 0) != kBoltMagic || load<std::uint32_t>(meta, 4) != 2 ||
          load<std::uint64_t>(meta, kMetaChecksumOffset) !=
              fnv1a_64(meta.substr(0, kMetaChecksumOffset))) {
        return malformed_snapshot();
      }
      page_size_ = load<std::uint32_t>(meta, 8);
      if (const auto transaction = load<std::uint64_t>(meta, 48); transaction > newest) {
        newest = transaction;
        root = load<std::uint64_t>(meta, 16);
      }
    }
    return root;
  }

  Result<void> visit_page(std::uint64_t id, int depth, const Visitor& visit) {
    if (page_size_ == 0 || id >= bytes_.size() / page_size_) return malformed_snapshot();
    return visit_elements(bytes_.substr(id * page_size_), depth, visit);
  }

  // `page` extends to the end of the file, because a page may overflow into the following ones.
  Result<void> visit_elements(std::string_view page, int depth, const Visitor& visit) {
    if (page.size() < kPageHeaderSize || depth > kMaxTreeDepth) return malformed_snapshot();
    const auto type = load<std::uint16_t>(page, 8);
    if (type != kBranchPage && type != kLeafPage) return malformed_snapshot();
    for (std::size_t i = 0; i < load<std::uint16_t>(page, 10); ++i) {
      if (elements_left_-- == 0) return malformed_snapshot();
      const std::uint64_t at = kPageHeaderSize + i * kElementSize;
      SKIFF_TRY(const auto element, slice(page, at, kElementSize));
      if (type == kBranchPage) {  // key offset (4), key size (4), child page (8)
        SKIFF_CHECK(visit_page(load<std::uint64_t>(element, 8), depth + 1, visit));
        continue;
      }
      // flags (4), key offset from the element (4), key size (4), value size (4)
      const std::uint64_t key_at = at + load<std::uint32_t>(element, 4);
      SKIFF_TRY(const auto key, slice(page, key_at, load<std::uint32_t>(element, 8)));
      SKIFF_TRY(const auto value,
                slice(page, key_at + key.size(), load<std::uint32_t>(element, 12)));
      SKIFF_CHECK(visit(key, value));
    }
    return {};
  }

  std::string_view bytes_;
  std::uint64_t page_size_ = 0;
  std::size_t elements_left_;  // ends the walk of a tree whose pages have several parents
};

// mvccpb.KeyValue
struct EtcdKeyValue {
  std::string key, value;
  void proto_fields(grpc::Fields& f) { f(1, key)(5, value); }
};

Result<void> apply_version(std::string_view version, std::string_view message, Datastore& out) {
  if (version.size() < kVersionKeySize) return malformed_snapshot();
  out.revision = static_cast<std::int64_t>(__builtin_bswap64(load<std::uint64_t>(version, 0)));
  SKIFF_TRY(auto entry, grpc::decode<EtcdKeyValue>(message));
  if (version.substr(kVersionKeySize) == "t") {
    out.values.erase(entry.key);
  } else if (entry.key.starts_with(kRegistryPrefix)) {
    out.values[entry.key] = std::move(entry.value);
  }
  return {};
}

}  // namespace

Result<Datastore> parse_etcd_snapshot(std::string_view file) {
  if (file.size() < kPageHeaderSize + kDigestSize ||
      load<std::uint32_t>(file, kPageHeaderSize) != kBoltMagic) {
    return invalid("it is neither a SQLite database nor an etcd snapshot");
  }
  const std::string_view database = file.substr(0, file.size() - kDigestSize);
  // A member's own database has no checksum. It lacks the writes that are only in the member's log.
  if (pki::sha256(database) != file.substr(database.size())) {
    return invalid(
        "its checksum is wrong, so it is damaged or not a snapshot; run: k3s etcd-snapshot save");
  }
  Datastore out;
  SKIFF_CHECK(BoltFile(database).visit_bucket(
      "key", [&](auto version, auto message) { return apply_version(version, message, out); }));
  return out;
}

}  // namespace skiff::migrate
