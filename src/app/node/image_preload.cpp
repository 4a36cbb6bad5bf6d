#include "node/image_preload.hpp"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <set>

namespace skiff::app {
namespace {

namespace fs = std::filesystem;

struct Archives {
  std::set<std::string> done;                             // identities
  std::vector<std::pair<std::string, std::string>> left;  // identity, path
};

std::string record_of(const std::string& directory) { return directory + "/.imported"; }

Archives scan_archives(const std::string& directory, bool store_is_empty) {
  Archives out;
  // The store may have lost the images that the record lists.
  if (store_is_empty) ::unlink(record_of(directory).c_str());
  std::ifstream record(record_of(directory));
  for (std::string line; std::getline(record, line);) out.done.insert(line);
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(directory, ec)) {
    const std::string name = entry.path().filename();
    if (name.starts_with('.') || !entry.is_regular_file(ec)) continue;
    // A file that was replaced is another one.
    const auto changed = entry.last_write_time(ec).time_since_epoch().count();
    const std::string identity =
        name + " " + std::to_string(entry.file_size(ec)) + " " + std::to_string(changed);
    if (!out.done.contains(identity)) out.left.emplace_back(identity, entry.path());
  }
  return out;
}

}  // namespace

Task<void> preload_images(Env env, runtime::ImageStore* images, std::string directory) {
  const auto present = co_await images->list();
  const auto is_named = [](const runtime::Image& i) { return !i.pinned && !i.tags.empty(); };
  const bool empty = present && std::ranges::none_of(*present, is_named);
  auto read = [directory, empty] { return scan_archives(directory, empty); };
  const Archives archives = co_await env.blocking->run(std::move(read));
  for (const auto& [identity, path] : archives.left) {
    const std::string archive = path;
    const auto imported = co_await images->import_archive(archive);
    if (!imported) {
      log::warn("app", "failed to import image archive",
                {{"file", path}, {"error", imported.error()}});
      continue;
    }
    auto note = [directory, line = identity] {
      std::ofstream(record_of(directory), std::ios::app) << line << '\n';
    };
    co_await env.blocking->run(std::move(note));
  }
}

}  // namespace skiff::app
