#include "manifest_files.hpp"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/vfs.h>

#include <algorithm>
#include <csignal>
#include <filesystem>
#include <set>

#include "skiff/api/editors/common.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/stored_formats.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/program/cmdutil/manifest_text.hpp"

namespace skiff::manifests {
namespace {

namespace fs = std::filesystem;
using api::Value;
using api::metav1::PartialObjectMetadata;

constexpr std::size_t kMaxFileBytes = 32U
                                      << 20U;  // definitions of a large operator have several MB
constexpr std::size_t kMaxFiles = 5000;
constexpr std::string_view kSkip = ".skip";

bool is_manifest(const fs::path& path) {
  const std::string extension = lower(path.extension().string());
  return extension == ".yaml" || extension == ".yml" || extension == ".json";
}

// "My_App.v2.yaml" is the Addon "my-app".
std::string addon_name(const fs::path& path) {
  std::string name = lower(path.filename().string());
  name.erase(std::min(name.find('.'), name.size()));
  for (char& c : name) {
    const bool ok = (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9');
    if (!ok) c = '-';
  }
  return std::string(trim(name, "-"));
}

// Takes a read lease (fcntl(2)), which makes new writers wait until the descriptor is closed. Fails
// if the file is open for writing. Succeeds without a lease if the file system grants none.
Result<UniqueFd> exclude_writers(const fs::path& path) {
  UniqueFd file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  struct statfs system {};
  // A waiting writer sends a signal. SIGURG is ignored, whereas the default, SIGIO, is fatal.
  if (!file || ::fstatfs(file.get(), &system) != 0 || ::fcntl(file.get(), F_SETSIG, SIGURG) != 0) {
    return file;
  }
  // These also refuse a lease if their server has granted none.
  const auto type = static_cast<std::uint32_t>(system.f_type);
  if (type == NFS_SUPER_MAGIC || type == CIFS_SUPER_MAGIC || type == SMB2_SUPER_MAGIC) return file;
  if (::fcntl(file.get(), F_SETLEASE, F_RDLCK) == 0 || errno != EAGAIN) return file;
  return Error{Code::conflict, "a process has the file open for writing"};
}

ManifestFile read_one(const fs::path& path) {
  ManifestFile file;
  file.path = path.string();
  std::error_code ec;
  if (fs::file_size(path, ec) > kMaxFileBytes && !ec) {
    file.read_error = fmt::format("larger than {} MB", kMaxFileBytes >> 20U);
    return file;
  }
  const Result<UniqueFd> lease = exclude_writers(path);
  Result<std::string> text =
      lease ? files::read(path.string()) : Result<std::string>(lease.error());
  if (!text) {
    file.read_error = text.error().message;
    return file;
  }
  file.text = std::move(*text);
  file.checksum = pki::sha256_hex(file.text);
  return file;
}

// Namespaces and CRDs are applied first, because other objects may depend on them.
int apply_order(const Value& document) {
  const auto& kind = PartialObjectMetadata(document).kind();
  if (kind == "Namespace") return 0;
  return kind == "CustomResourceDefinition" ? 1 : 2;
}

Result<void> add_objects(Value document, std::size_t number, std::vector<Value>& out) {
  const PartialObjectMetadata object(document);
  const auto& kind = object.kind();
  const auto items = api::metav1::PartialObjectMetadataList(document).items();
  if (kind.ends_with("List") && items.json().is_array()) {
    for (const auto item : items) SKIFF_CHECK(add_objects(item.json(), number, out));
    return {};
  }
  const char* missing = nullptr;
  if (object.name().empty()) missing = "metadata.name";
  if (kind.empty()) missing = "kind";
  if (object.api_version().empty()) missing = "apiVersion";
  if (missing != nullptr) {
    return Error{Code::bad_request, fmt::format("document {} has no {}", number, missing)};
  }
  // Drop server-populated fields, in case the manifest was exported from a cluster.
  api::edit<api::commonv1::Object>(document).clear_status();
  const auto metadata = api::edit<PartialObjectMetadata>(document).metadata();
  metadata.clear_managed_fields();
  metadata.clear_resource_version();
  metadata.clear_uid();
  metadata.clear_creation_timestamp();
  metadata.clear_generation();
  metadata.clear_self_link();
  out.push_back(std::move(document));
  return {};
}

}  // namespace

ManifestFiles read_manifests(const std::vector<std::string>& directories) {
  ManifestFiles out;
  std::set<std::string> skipped;
  std::vector<fs::path> found;
  for (const std::string& directory : directories) {
    std::error_code ec;
    if (!fs::is_directory(directory, ec)) continue;
    out.directories.push_back(directory);
    const auto options = fs::directory_options::follow_directory_symlink |
                         fs::directory_options::skip_permission_denied;
    fs::recursive_directory_iterator entry(directory, options, ec);
    for (; !ec && entry != fs::recursive_directory_iterator(); entry.increment(ec)) {
      const fs::path& path = entry->path();
      const std::string name = path.filename().string();
      std::error_code ignored;
      out.has_links |= entry->is_symlink(ignored);
      if (name.starts_with('.')) {
        if (entry->is_directory(ignored)) entry.disable_recursion_pending();
      } else if (entry->is_directory(ignored)) {
        out.directories.push_back(path.string());
      } else if (name.ends_with(kSkip)) {
        skipped.insert(path.string().substr(0, path.string().size() - kSkip.size()));
      } else if (is_manifest(path) && found.size() < kMaxFiles) {
        found.push_back(path);
      }
    }
  }
  std::sort(found.begin(), found.end());
  std::set<std::string> names;
  for (const fs::path& path : found) {
    std::string name = addon_name(path);
    // Files that shared an Addon would take each other's objects for removed ones.
    if (!names.insert(name).second) name += "-" + pki::sha256_hex(path.string()).substr(0, 8);
    if (skipped.contains(path.string())) {
      out.skipped.push_back(std::move(name));
    } else {
      out.files.emplace_back(read_one(path)).name = std::move(name);
    }
  }
  return out;
}

Result<std::vector<Value>> parse_manifest(std::string_view text) {
  SKIFF_TRY(std::vector<Value> documents,
            cmdutil::parse_manifest_text(text, {.max_bytes = kMaxFileBytes}));
  std::vector<Value> out;
  for (std::size_t i = 0; i < documents.size(); ++i) {
    SKIFF_CHECK(add_objects(std::move(documents[i]), i + 1, out));
  }
  if (out.empty()) return Error{Code::bad_request, "the file defines no objects"};
  std::stable_sort(out.begin(), out.end(),
                   [](const Value& a, const Value& b) { return apply_order(a) < apply_order(b); });
  return out;
}

ManifestObject ManifestObject::of(const Value& document) {
  const PartialObjectMetadata object(document);
  return {object.api_version(), object.kind(), object.ns(), object.name()};
}

ManifestObject ManifestObject::from_reference(api::k3sv1::ObjectReference reference) {
  return {reference.api_version(), reference.kind(), reference.namespace_(), reference.name()};
}

api::Document<api::k3sv1::ObjectReference> ManifestObject::to_reference() const {
  api::Document<api::k3sv1::ObjectReference> out;
  out.edit()
      .set_api_version(api_version)
      .set_kind(kind)
      .set_namespace(api::omit_empty(ns))
      .set_name(name);
  return out;
}

std::string ManifestObject::identity() const {
  const auto version = api::GroupVersion::parse(api_version);
  return (version ? version->group : api_version) + "/" + kind + "/" + ns + "/" + name;
}

std::string ManifestObject::to_string() const {
  return kind + " " + (ns.empty() ? "" : ns + "/") + name;
}

ManifestRecord ManifestRecord::read(const std::string& path) {
  ManifestRecord record;
  const auto text = files::read(path);
  const auto document = text ? api::parse_json(*text) : Result<Value>(text.error());
  if (!document) return record;
  for (const api::Member& m : document->members()) {
    if (m.name == formats::kVersionMember) continue;  // the names of Addons have no capitals
    record.applied.emplace(m.name, m.value.as_string());
  }
  return record;
}

Result<void> ManifestRecord::write(const std::string& path) const {
  Value document = Value::object({{formats::kVersionMember, formats::kManifestRecord.version}});
  for (const auto& [name, file] : applied) document.set(name, file);
  return files::write_private(path, api::to_json(document, 2) + "\n");
}

std::vector<std::string> removed_manifests(const ManifestRecord& record,
                                           const ManifestFiles& present) {
  std::set<std::string> kept(present.skipped.begin(), present.skipped.end());
  for (const ManifestFile& file : present.files) kept.insert(file.name);
  const auto& directories = present.directories;
  std::vector<std::string> out;
  for (const auto& [name, path] : record.applied) {
    // An unmounted or no longer configured directory does not mean that its files were deleted.
    const bool scanned = std::any_of(
        directories.begin(), directories.end(),
        [&p = path](const std::string& directory) { return p.starts_with(directory + "/"); });
    if (scanned && !kept.contains(name)) out.push_back(name);
  }
  return out;
}

}  // namespace skiff::manifests
