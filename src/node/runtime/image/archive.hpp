// Reads image archives, with libarchive helpers that layer unpacking shares. All functions block.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "image/documents.hpp"
#include "image/layer.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/node/runtime/images.hpp"

struct archive;

namespace skiff::runtime {

struct ArchiveDeleter {
  void operator()(archive* a) const noexcept;
};
using ArchiveReader = std::unique_ptr<archive, ArchiveDeleter>;

// Enables gzip, zstd, xz and bzip2, but no filter for which libarchive runs an external program.
void add_filters(archive* a);
Error archive_error(archive* a, std::string_view what);

// One image of an archive: its documents, and where in the archive its layers are.
struct ArchivedImage {
  std::string config;    // the document
  std::string manifest;  // the document; "" in docker archives
  ConfigDocument parsed;
  std::vector<std::string> tags;     // references
  std::vector<std::string> layers;   // entry names, lowest first, one per diff_id
  std::vector<std::string> digests;  // of its index and manifest, both verified
};

// A docker-archive or OCI layout, compressed or not, in a file that can be read more than once.
class ImageArchive {
 public:
  // `fd` must be seekable, and stays open. Reads all documents.
  static Result<ImageArchive> open(int fd, const UnpackLimits& limits, std::string architecture);
  const std::vector<ArchivedImage>& images() const noexcept { return images_; }
  std::vector<ArchivedImage>& images() noexcept { return images_; }

  // Calls `layer(entry name, bytes)` for each of the named entries, once, in the archive's order.
  Result<void> read_layers(
      const std::vector<std::string>& names,
      const std::function<Result<void>(const std::string&, const ByteSource&)>& layer);

 private:
  ImageArchive(int fd, const UnpackLimits& limits) : fd_(fd), limits_(limits) {}
  Result<void> scan();
  Result<void> add_image(ArchivedImage image);
  Result<void> read_images(const std::string& architecture);
  Result<void> read_docker_manifest(const std::string& document);
  Result<void> read_oci_layout(const std::string& document, const std::string& architecture);
  void add_layout_digests(const std::string& architecture);
  Result<ArchivedImage> read_image(const Descriptor& descriptor,
                                   const std::string& architecture) const;
  Result<std::string> document(const std::string& name) const;
  std::string follow_links(std::string name) const;

  int fd_;
  UnpackLimits limits_;
  std::map<std::string, std::string> documents_;  // small entries that look like JSON
  std::map<std::string, std::string> links_;      // symbolic and hard links among entries
  std::vector<ArchivedImage> images_;
  std::size_t image_bytes_ = 0;  // of the documents in `images_`
};

}  // namespace skiff::runtime
