// Directory trees as pax archives, for exports and snapshots. Everything here blocks, and holds one
// entry in memory at a time.
#pragma once

#include <memory>
#include <optional>
#include <span>
#include <string>

#include "skiff/lib/linux/tree_copy.hpp"
#include "skiff/node/runtime/layers.hpp"

struct archive;

namespace skiff::backup {

using ByteSink = std::function<Result<void>(std::string_view bytes)>;
// Returns the next bytes, which stay valid until the next call; none at the end.
using ByteSource = std::function<Result<std::string_view>()>;

// Reads `fd`, which outlives the result, from its position on. `name` is for errors.
ByteSource read_from(int fd, std::string name);

// The parts of a file that an archive stores. They begin at multiples of kBlockBytes. If there are
// too many, the shortest gaps between them are included.
class Extents {
 public:
  static constexpr off_t kBlockBytes = 16 << 10;
  struct Range {
    off_t begin = 0, end = 0;
  };
  static Extents of_size(off_t size);  // a whole file
  // Those of `entry` that are not holes. `fd` is the open file.
  static Result<Extents> of_data(int fd, const sys::TreeEntry& entry);

  void add(Range range);  // in ascending order
  const std::vector<Range>& ranges() const noexcept { return ranges_; }

 private:
  std::vector<Range> ranges_;
  off_t included_gap_ = 0;
};

enum class Compression : std::uint8_t { none, zstd };

class ArchiveWriter {
 public:
  // Fills `out` from `offset` of a file, which is a multiple of Extents::kBlockBytes.
  using ReadContent = std::function<Result<void>(off_t offset, std::span<char> out)>;

  // An error of `sink` is returned unchanged by the call that has caused it.
  static Result<std::unique_ptr<ArchiveWriter>> open(ByteSink sink, Compression compression);
  ~ArchiveWriter();

  // As a sys::TreeVisitor. Keeps holes, and fails if the file has become shorter.
  Result<void> add(const sys::TreeEntry& entry, int fd);
  // A regular file with its holes as zeros, for ArchiveReader::read().
  Result<void> add_whole(const sys::TreeEntry& entry, int fd);
  // Stores only `extents` of a regular file.
  Result<void> add_extents(const sys::TreeEntry& entry, const Extents& extents,
                           const ReadContent& read);
  // A regular file, whose size is that of `content`.
  Result<void> add_text(sys::TreeEntry entry, std::string_view content);
  Result<void> close();

 private:
  explicit ArchiveWriter(ByteSink sink);
  Result<void> write_header(const sys::TreeEntry& entry, const Extents& extents);
  Result<void> write_data(std::string_view bytes);
  Error error(const std::string& what) const;

  ByteSink sink_;
  Result<void> written_;
  std::string buffer_;
  std::unique_ptr<archive, int (*)(archive*)> archive_;
};

// The archive is untrusted: pass its entries only to a sys::TreeWriter.
class ArchiveReader {
 public:
  // An error of `source` is returned unchanged by the call that has caused it.
  static Result<std::unique_ptr<ArchiveReader>> open(ByteSource source, Compression compression);

  Result<std::optional<sys::TreeEntry>> next();  // empty at the end
  // As a ByteSource for the current entry, which must not have holes.
  Result<std::string_view> read();
  // Writes the stored extents of the current entry over the content of `fd`, and sets its size.
  // Blocks of zeros become holes.
  Result<void> extract(int fd);

 private:
  explicit ArchiveReader(ByteSource source);
  Result<std::string_view> read_piece(off_t* offset);
  Error error(const std::string& what) const;

  ByteSource source_;
  std::optional<Error> failure_;
  std::string path_;  // of the current entry
  off_t size_ = 0, position_ = 0;
  std::unique_ptr<archive, int (*)(archive*)> archive_;
};

// Which part of an image layer a path is, if any.
using LayerPart = std::optional<runtime::MarkerConverter::Part>;
using FindLayerPart = std::function<LayerPart(const std::string& path)>;

// Creates the entries of an archive in a new directory. Image layers get the form that the file
// system supports.
class TreeExtractor {
 public:
  static Result<TreeExtractor> create(const std::string& root, FindLayerPart layer_part = nullptr);

  // The content is that of the current entry of `reader`.
  Result<void> add(const sys::TreeEntry& entry, ArchiveReader& reader);
  Result<void> finish() { return writer_.finish(); }

 private:
  TreeExtractor(sys::TreeWriter writer, FindLayerPart layer_part)
      : writer_(std::move(writer)), layer_part_(std::move(layer_part)) {}

  sys::TreeWriter writer_;
  FindLayerPart layer_part_;  // empty if nothing is converted
  runtime::MarkerConverter converter_;
};

// An export is an archive that is compressed with Zstandard. It ends with a skippable frame
// (RFC 8878, section 3.1.2) that holds the XXH3-64 of everything before it.

// Writes the entries of `root` that `filter` does not skip to `fd`.
Result<void> write_archive(const std::string& root, const sys::TreeFilter& filter, int fd);

// Verifies the checksum of the untrusted regular file `fd`, and extracts it into the new directory
// `root`. `admit` may change or refuse each entry, and returns false to leave out a file.
using EntryCheck = std::function<Result<bool>(sys::TreeEntry& entry)>;
Result<void> extract_archive(int fd, const std::string& root, const EntryCheck& admit,
                             FindLayerPart layer_part);

}  // namespace skiff::backup
