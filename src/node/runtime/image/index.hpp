// The image store's index.json (see images.hpp): images and their layers. No I/O.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {

struct ImageRecord {
  std::string id;                   // "sha256:<hex>" of the configuration
  std::set<std::string> tags;       // "localhost:5000/web:1", "busybox:latest"
  std::set<std::string> digests;    // "localhost:5000/web@sha256:..."
  std::vector<std::string> layers;  // diff IDs and IDs of generated layers; hex, lowest first
  std::string manifest;             // hex digest of its document; "" for docker archives
  ImageConfig config;               // a copy, so that listing images needs no other file
  // Like `digests`, but from archives, so that no registry need know them.
  std::set<std::string> imported_digests;
  ImageAccess access = {};
  bool replaced = false;        // as in Image
  bool lost_owners = false;     // a layer had kLostOwnersFlag when the image was added
  std::string pulled_for = {};  // the namespace that first pulled it; "" for an administrator
  std::map<std::string, TagOrigin> origins = {};  // by tag; in an index, one for each of `tags`
  bool imported = false;                          // as in Image

  // The tag of this image that `text` matches; "" if `text` is a digest or an ID.
  std::string tag_for(std::string_view text, const std::string& default_registry) const;
  // That of tag_for(). For a digest or an ID, `loaded` if the image was imported.
  TagOrigin origin_of(std::string_view text, const std::string& default_registry) const;
  void remove_tag(const std::string& tag);
};

struct ImageIndex {
  std::map<std::string, ImageRecord> images;    // by id
  std::map<std::string, std::uint64_t> layers;  // bytes, by diff id
  // Further names of built-in images, which are not in `images`: full tag -> the built-in's tag.
  std::map<std::string, std::string> builtin_names;
  // False if version 0.1.0 wrote it, which recorded neither `lost_owners` nor kLostOwnersFlag.
  bool records_owners = true;
  // False if version 0.2.0 or earlier wrote it. Its tags are then `pulled` or `loaded`.
  bool records_origins = true;

  // Code::conflict if a newer version wrote it.
  static Result<ImageIndex> parse(std::string_view json);
  std::string encode() const;

  // The image that a reference resolves to; null when there is none. `default_registry` as in
  // ImageOptions.
  const ImageRecord* find(std::string_view text, const std::string& default_registry) const;
  // Gives `tag` to this image, and takes it from others, also in its short or qualified spelling.
  // Does nothing if `origin` does not move the tag that is there.
  void tag(const std::string& id, const std::string& tag, TagOrigin origin,
           const std::string& default_registry);
  // Code::invalid if `record` is new and has large settings, and its namespace has more than a fair
  // share of such images. Each change of the index copies them all.
  Result<void> check_room(const ImageRecord& record) const;
  // Adds the image, or merges it into the record with the same ID. Its tags go through tag().
  void add(ImageRecord record, TagOrigin origin = TagOrigin::loaded,
           const std::string& default_registry = "");
  // Removes and returns the layers that no image uses.
  std::vector<std::string> drop_unused_layers(const std::set<std::string>& keep);
};

// Whether the names are equal, or differ only in the registry of a short
// name ("busybox" and "HOST/library/busybox").
bool same_name(const ImageReference& wanted, const ImageReference& stored,
               const std::string& default_registry);

}  // namespace skiff::runtime
