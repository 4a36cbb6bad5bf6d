#include "image_preload.hpp"

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>

#include "skiff/lib/base/files.hpp"

namespace skiff::agent {
namespace {

namespace fs = std::filesystem;

struct Archives {
  std::map<std::string, std::string> versions;  // by file name; a replaced file has another
  api::Value record;                            // {FILE: {"version": TEXT, "images": [NAME]}}
};

std::string import_record_path(const std::string& directory) { return directory + "/.imported"; }

Archives scan_archives(const std::string& directory) {
  Archives out;
  const auto text = files::read(import_record_path(directory));
  if (auto record = text ? api::parse_json(*text) : text.error()) out.record = std::move(*record);
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(directory, ec)) {
    const std::string name = entry.path().filename();
    if (name.starts_with('.') || !entry.is_regular_file(ec)) continue;
    const auto mtime = entry.last_write_time(ec).time_since_epoch().count();
    out.versions[name] = std::to_string(entry.file_size(ec)) + " " + std::to_string(mtime);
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
  const auto is_present = [&](const api::Value& name) {
    return present.contains(name.as_string());
  };
  const Archives archives =
      co_await env.blocking->run([directory] { return scan_archives(directory); });
  if (images->store() == nullptr) {
    if (archives.versions.empty()) co_return;
    problems->add({"the image archives in " + directory + " cannot be imported through the CRI",
                   "import them with the runtime's own tool, remove them, and restart skiff"});
    co_return;
  }
  api::Value record = archives.record.is_object() ? archives.record : api::Value::object();
  for (const auto& [name, version] : archives.versions) {
    const api::Value& known = archives.record[name];
    const bool unchanged = known["version"].as_string() == version;
    if (unchanged && std::ranges::all_of(known["images"].items(), is_present)) continue;
    const std::string path = directory + "/" + name;
    const auto imported = co_await images->store()->import_archive(path);
    if (!imported) {
      log::warn("agent", "failed to import image archive", {{"error", imported.error()}});
      problems->add({"failed to import an image archive: " + imported.error().message,
                     "replace or remove the file, and restart skiff"});
      continue;
    }
    api::Value& entry = record.set(name, api::Value::object({{"version", version}}));
    for (const std::string& image : names_of_images(*imported))
      entry.member("images").push_back(image);
    // If this fails, as on a read-only directory, the next start only imports the archive again.
    co_await env.blocking->run([path = import_record_path(directory), text = api::to_json(record)] {
      (void)files::write_private(path, text);
    });
  }
}

}  // namespace skiff::agent
