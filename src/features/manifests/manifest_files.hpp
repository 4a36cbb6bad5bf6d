// Reads and parses a manifests directory: the part of ManifestController that needs no cluster.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "skiff/features/manifests/editors/k3s.hpp"

namespace skiff::manifests {

struct ManifestFile {
  // The Addon's name: the sanitized file name up to the first dot, with a hash of the path if an
  // earlier file has the same name.
  std::string name;
  std::string path;
  std::string text;
  std::string checksum;    // SHA-256 of the text, in hex
  std::string read_error;  // why it cannot be read; "" if it was
};

struct ManifestFiles {
  std::vector<ManifestFile> files;       // by path
  std::vector<std::string> directories;  // those that exist, with all below them
  std::vector<std::string> skipped;      // Addon names of the files that have a FILE.skip
  bool has_links = false;                // symlink targets can change without a notification
};

// Every .yaml, .yml and .json below `directories`, without hidden ones. Blocking.
ManifestFiles read_manifests(const std::vector<std::string>& directories);

// Parses a file, flattening Lists, and orders namespaces and CRDs before their dependents. Removes
// server-populated fields. Fails with bad_request, naming a document that is not an object, and if
// there is no document.
Result<std::vector<api::Value>> parse_manifest(std::string_view text);

// A reference to an object from a manifest, as recorded in its Addon.
struct ManifestObject {
  std::string api_version;
  std::string kind;
  std::string ns;  // "" if cluster-scoped
  std::string name;

  static ManifestObject of(const api::Value& document);
  static ManifestObject from_reference(api::k3sv1::ObjectReference reference);
  api::Document<api::k3sv1::ObjectReference> to_reference() const;
  // Identifies the object independently of its API version.
  std::string identity() const;
  std::string to_string() const;  // "Deployment default/web"
};

// Which files this server has applied, by name, with their paths. Kept outside the store, so that a
// restored or copied cluster is not mistaken for one whose files were all removed.
class ManifestRecord {
 public:
  // Both block. A missing or invalid file gives an empty record.
  static ManifestRecord read(const std::string& path);
  Result<void> write(const std::string& path) const;

  std::map<std::string, std::string> applied;
  bool operator==(const ManifestRecord&) const = default;
};

// Names that were applied and whose files are gone, though their directories are there.
std::vector<std::string> removed_manifests(const ManifestRecord& record,
                                           const ManifestFiles& present);

}  // namespace skiff::manifests
