// Reads and parses a manifests directory: the part of Manifests (manifests.hpp) that needs no
// cluster.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/api/value.hpp"

namespace skiff::app {

struct ManifestFile {
  // That of its Addon: what stands before the first dot, in the characters that names may have.
  std::string name;
  std::string path;
  std::string text;
  std::string checksum;  // SHA-256 of the text, in hex
  std::string problem;   // why it cannot be read; "" if it was
};

struct ManifestFiles {
  std::vector<ManifestFile> files;       // by path
  std::vector<std::string> directories;  // those that exist, with all below them
  std::vector<std::string> skipped;      // names of files that a FILE.skip beside them puts aside
  bool has_links = false;                // what they lead to changes without a notice here
};

// Every .yaml, .yml and .json below `directories`, without hidden ones. Blocking.
ManifestFiles read_manifests(const std::vector<std::string>& directories);

// The documents of a file, those of Lists one by one, in the order to be applied: namespaces and
// definitions of kinds before what needs them. Fields that only a live object has are left out.
// bad_request names the document that is no object.
Result<std::vector<api::Value>> parse_manifest(std::string_view text);

// One object of the cluster that a file stands for, as its Addon remembers it.
struct ManifestObject {
  std::string api_version;
  std::string kind;
  std::string ns;  // "" for those of the cluster
  std::string name;

  static ManifestObject of(const api::Value& document);
  static ManifestObject from_record(const api::Value& record);
  api::Value to_record() const;
  // The same for the same object, whatever version of its kind a file writes it in.
  std::string identity() const;
  std::string to_string() const;  // "Deployment default/web"
};

// Which files this server has applied, by name, with their paths. Kept beside the store, so that a
// restored or copied cluster is not taken for one whose files were all removed.
class ManifestRecord {
 public:
  // Blocking, as write() is. A file that is not there: nothing was applied.
  static ManifestRecord read(const std::string& path);
  Result<void> write(const std::string& path) const;

  std::map<std::string, std::string> applied;
  bool operator==(const ManifestRecord&) const = default;
};

// Names that were applied and whose files are gone, though their directories are there.
std::vector<std::string> removed_manifests(const ManifestRecord& record,
                                           const ManifestFiles& present);

}  // namespace skiff::app
