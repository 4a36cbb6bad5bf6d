#include "image_preload.hpp"

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>

#include "skiff/api/record.hpp"
#include "skiff/api/text_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"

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

using FileVersions = std::map<std::string, std::string>;  // by name; a replaced file has another

FileVersions scan_archives(const std::string& directory) {
  FileVersions out;
  std::error_code ec;
  for (const auto& entry : fs::directory_iterator(directory, ec)) {
    const std::string name = entry.path().filename();
    if (name.starts_with('.') || !entry.is_regular_file(ec)) continue;
    const auto mtime = entry.last_write_time(ec).time_since_epoch().count();
    out[name] = fmt::format("{} {}", entry.file_size(ec), mtime);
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

Task<Result<std::vector<runtime::Image>>> load_image_file(Env env, runtime::ImageService* images,
                                                          std::string path) {
  if (!path.ends_with(".txt")) {
    if (images->store() != nullptr) co_return co_await images->store()->import_archive(path);
    co_return invalid(path + " cannot be imported through the CRI; use the runtime's own tool");
  }
  auto read = [path] { return api::read_text_file(path); };
  SKIFF_CO_TRY(const std::string text, co_await env.blocking->run(std::move(read)));
  std::vector<runtime::Image> pulled;
  std::optional<Error> failure;
  for (const std::string_view line : split(text, '\n')) {
    const std::string name(trim(line, " \t\r"));
    if (name.empty() || name.starts_with('#')) continue;
    Result<runtime::Image> image = co_await images->resolve(name);
    if (!image) image = co_await images->pull(name);
    if (!image) failure = annotate(image.error(), path);
    if (image) pulled.push_back(std::move(*image));
  }
  if (failure) co_return *failure;
  co_return pulled;
}

}  // namespace

Task<void> ImagePreload::load(runtime::ImageService* images, std::string name,
                              std::string version) {
  if (attempts_[name].version == version) co_return;
  attempts_[name] = {version, ""};
  const std::string path = directory_ + "/.imported";
  const auto read =
      co_await env_.blocking->run([path] { return api::read_record<ImportRecord>(path); });
  ImportRecord record = read ? *read : ImportRecord();
  bool is_current = record[name].version == version;
  // A later import or pull may have moved a tag, also under another spelling.
  for (const std::string& image : record[name].images)
    is_current = is_current && co_await images->resolve(image);
  if (is_current) co_return;
  const auto loaded = co_await load_image_file(env_, images, directory_ + "/" + name);
  if (!loaded) {
    log::warn("agent", "failed to preload images", {{"error", loaded.error()}});
    attempts_[name].error = loaded.error().message;
    co_return;
  }
  record[name] = {version, names_of_images(*loaded)};
  // If this fails, as on a read-only directory, the next start only imports the archive again.
  co_await env_.blocking->run(
      [path, text = api::record_json(record)] { (void)files::write_private(path, text); });
}

Task<void> ImagePreload::run(runtime::ImageService* images) {
  constexpr Duration kScanPeriod = 5s;
  const auto scan = [directory = directory_] { return scan_archives(directory); };
  FileVersions before;
  {
    const ScopeExit release_pods([this] {
      started_ = true;
      started_signal_.notify_all();
    });
    before = co_await env_.blocking->run(scan);
    for (const auto& [name, version] : before) {
      if (!name.ends_with(".txt")) co_await load(images, name, version);
    }
  }
  for (;;) {
    FileVersions now = co_await env_.blocking->run(scan);
    std::erase_if(attempts_, [&](const auto& entry) { return !now.contains(entry.first); });
    for (const auto& [name, version] : now) {
      // A file that has just changed may be incomplete.
      if (before[name] == version) co_await load(images, name, version);
    }
    before = std::move(now);
    co_await env_.clock->sleep_for(kScanPeriod);
  }
}

Task<void> ImagePreload::wait_for_archives() {
  while (!started_) co_await started_signal_.wait();
}

NodeProblems::Problem ImagePreload::problem() const {
  for (const auto& [name, attempt] : attempts_) {
    if (attempt.error.empty()) continue;
    return {"failed to preload images: " + attempt.error,
            "replace or remove the file, or touch it to try again"};
  }
  return {};
}

}  // namespace skiff::agent
