// Image documents: configurations, manifests, indexes. Pure.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {

// A configuration (OCI image-spec, config.md), which docker's own resembles.
struct ConfigDocument {
  ImageConfig config;
  std::vector<std::string> diff_ids;  // hex, lowest first
  std::string architecture, os;
};
Result<ConfigDocument> parse_config(std::string_view json);

struct Descriptor {
  std::string media_type;
  std::string digest;  // "sha256:..."
  std::uint64_t size = 0;
  std::vector<std::string> urls;  // other HTTP(S) locations of a layer, outside the registry
  // Set only in the entries of an image index:
  std::string architecture, os, variant;
  std::string name, ref_name;  // annotations of a layout's index
};

// A manifest, or an index of manifests.
struct ManifestDocument {
  bool index = false;
  std::vector<Descriptor> manifests;  // of an index
  Descriptor config;
  std::vector<Descriptor> layers;  // lowest first
};
Result<ManifestDocument> parse_manifest(std::string_view json);

// Chooses as containerd does: the linux entry for this architecture, else for its 32-bit
// predecessor, else the first without a platform, or null. Variants that not every CPU runs, such
// as amd64 v3, do not count.
const Descriptor* choose_platform(const std::vector<Descriptor>& manifests,
                                  std::string_view architecture);

// docker save's manifest.json.
struct DockerArchiveEntry {
  std::string config;  // path in the archive
  std::vector<std::string> tags;
  std::vector<std::string> layers;  // paths, lowest first
};
Result<std::vector<DockerArchiveEntry>> parse_docker_manifest(std::string_view json);

}  // namespace skiff::runtime
