#include "registry_prune.hpp"

#include <filesystem>
#include <map>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/files.hpp"

namespace skiff::localcluster {
namespace {

namespace fs = std::filesystem;
using BlobNames = std::set<std::string>;  // hexadecimal digits

std::string blob_name(const std::string& digest) { return digest.substr(digest.find(':') + 1); }

Result<BlobNames> names_in(const std::string& directory) {
  SKIFF_TRY(const std::vector<std::string> names, files::list(directory));
  return BlobNames(names.begin(), names.end());
}

// `roots`, and all that the `manifests` among them refer to, directly or through an index.
Result<BlobNames> reachable_blobs(const std::string& directory, const BlobNames& manifests,
                                  const BlobNames& roots) {
  BlobNames out;
  for (std::vector<std::string> pending(roots.begin(), roots.end()); !pending.empty();) {
    const std::string name = std::move(pending.back());
    pending.pop_back();
    if (!out.insert(name).second || !manifests.contains(name)) continue;
    SKIFF_TRY(const std::string text, files::read(directory + "/blobs/" + name));
    SKIFF_TRY(const api::Value manifest, api::parse_json(text));
    pending.push_back(blob_name(manifest["config"]["digest"].as_string()));
    for (const char* list : {"layers", "manifests"}) {
      for (const api::Value& item : manifest[list].items()) {
        pending.push_back(blob_name(item["digest"].as_string()));
      }
    }
  }
  return out;
}

}  // namespace

Result<std::int64_t> prune_registry(const std::string& directory, const RegistryPrune& prune) {
  SKIFF_TRY(const BlobNames manifests, names_in(directory + "/types"));
  SKIFF_TRY(const BlobNames blobs, names_in(directory + "/blobs"));
  SKIFF_TRY(const BlobNames tag_files, names_in(directory + "/tags"));
  BlobNames roots;
  for (const std::string& digest : prune.kept_digests) roots.insert(blob_name(digest));
  std::map<std::string, std::string> tags;
  for (const std::string& file : tag_files) {
    SKIFF_TRY(const std::string digest, files::read(directory + "/tags/" + file));
    tags[file] = blob_name(digest);
    if (prune.keep_tagged) roots.insert(tags[file]);
  }
  SKIFF_TRY(const BlobNames kept, reachable_blobs(directory, manifests, roots));
  SKIFF_TRY(const BlobNames referenced, reachable_blobs(directory, manifests, manifests));
  // In this order, an interruption leaves no tag or manifest without its content.
  std::vector<std::string> paths;
  for (const auto& [file, manifest] : tags) {
    if (!kept.contains(manifest)) paths.push_back("/tags/" + file);
  }
  std::int64_t count = 0;
  for (const std::string& name : manifests) {
    if (kept.contains(name)) continue;
    paths.push_back("/types/" + name);
    ++count;
  }
  for (const std::string& name : blobs) {
    if (referenced.contains(name) && !kept.contains(name)) paths.push_back("/blobs/" + name);
  }
  for (const std::string& path : paths) {
    std::error_code ec;
    fs::remove(directory + path, ec);
    if (ec) return errno_error(ec.value(), "failed to remove " + directory + path);
  }
  return count;
}

}  // namespace skiff::localcluster
