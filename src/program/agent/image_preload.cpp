#include "image_preload.hpp"

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/files.hpp"

namespace skiff::agent {
namespace {

namespace fs = std::filesystem;

struct ImportedArchive {
  std::string version;
  std::set<std::string> images;

  void json_fields(api::JsonFields& f) {
    f("version", version);
    f("images", images);
  }
};
using ImportRecord = std::map<std::string, ImportedArchive>;  // by file name

struct Archives {
  std::map<std::string, std::string> versions;  // by file name; a replaced file has another
  ImportRecord record;
};

std::string import_record_path(const std::string& directory) { return directory + "/.imported"; }

Archives scan_archives(const std::string& directory) {
  Archives out;
  if (auto record = api::read_record<ImportRecord>(import_record_path(directory)))
    out.record = std::move(*record);
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(directory, ec)) {
    const std::string name = entry.path().filename();
    if (name.starts_with('.') || !entry.is_regular_file(ec)) continue;
    const auto mtime = entry.last_write_time(ec).time_since_epoch().count();
    out.versions[name] = fmt::format("{} {}", entry.file_size(ec), mtime);
  }
  return out;
}

// The tags of the images, or the ID of one that has none.
std::set<std::string> names_of_images(const std::vector<runtime::Image>& images) {
  std::set<std::string> names;
  for (const runtime::Image& image : images) {
    names.insert(image.tags.begin(), image.tags.end());
    if (image.tags.empty()) names.insert(image.id);
  }
  return names;
}

}  // namespace

Task<void> preload_images(Env env, runtime::ImageService* images, NodeProblems* problems,
                          std::string directory) {
  const auto listed = co_await images->list();
  std::set<std::string> present;
  if (listed) present = names_of_images(*listed);
  const auto is_present = [&](const std::string& name) { return present.contains(name); };
  const Archives archives =
      co_await env.blocking->run([directory] { return scan_archives(directory); });
  if (images->store() == nullptr) {
    if (archives.versions.empty()) co_return;
    problems->add({"the image archives in " + directory + " cannot be imported through the CRI",
                   "import them with the runtime's own tool, remove them, and restart skiff"});
    co_return;
  }
  ImportRecord record = archives.record;
  for (const auto& [name, version] : archives.versions) {
    const auto known = record.find(name);
    const bool unchanged = known != record.end() && known->second.version == version;
    if (unchanged && std::ranges::all_of(known->second.images, is_present)) continue;
    const std::string path = directory + "/" + name;
    const auto imported = co_await images->store()->import_archive(path);
    if (!imported) {
      log::warn("agent", "failed to import image archive", {{"error", imported.error()}});
      problems->add({"failed to import an image archive: " + imported.error().message,
                     "replace or remove the file, and restart skiff"});
      continue;
    }
    record[name] = {version, names_of_images(*imported)};
    // If this fails, as on a read-only directory, the next start only imports the archive again.
    co_await env.blocking->run(
        [path = import_record_path(directory), text = api::record_json(record)] {
          (void)files::write_private(path, text);
        });
  }
}

}  // namespace skiff::agent
