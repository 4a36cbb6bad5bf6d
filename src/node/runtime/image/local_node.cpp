// What the image store does differently on a node of a local cluster.

#include <fmt/format.h>
#include <sys/stat.h>

#include "image/state.hpp"
#include "skiff/api/format_version.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::runtime {

Result<LocalNodeSettings> LocalNodeSettings::read(const std::string& root) {
  const std::string path = root + "/local-node.json";
  SKIFF_CHECK(api::check_format_of_file(formats::kImageStoreSettings, path));
  auto settings = api::read_record<LocalNodeSettings>(path);
  if (!settings && settings.error().code == Code::not_found) return LocalNodeSettings();
  return settings;
}

Result<std::optional<SharedImages>> SharedImages::read(const std::string& root,
                                                       const std::string& version) {
  const std::string path = root + "/index.json";
  struct stat s {};
  if (::stat(path.c_str(), &s) != 0) return std::optional<SharedImages>();  // nothing imported yet
  SharedImages out;
  out.version = fmt::format("{} {} {}.{}", s.st_ino, s.st_size, s.st_mtime, s.st_mtim.tv_nsec);
  if (out.version == version) return std::optional<SharedImages>();
  SKIFF_TRY(const std::string json, files::read(path));
  SKIFF_TRY(out.index, ImageIndex::parse(json));
  // The owner's garbage collection may remove pulled images at any time.
  std::erase_if(out.index.images, [](const auto& entry) { return is_pulled(entry.second); });
  for (auto& [id, record] : out.index.images) {
    record.digests.clear();
    for (const auto& [tag, origin] : std::map(record.origins)) {
      if (origin == TagOrigin::pulled || origin == TagOrigin::chosen) record.remove_tag(tag);
    }
  }
  return std::optional(std::move(out));
}

Task<void> ImageStore::State::refresh_shared() {
  if (local_node.shared_store.empty()) co_return;
  auto fresh =
      co_await env.blocking->run([root = local_node.shared_store, version = shared.version] {
        return SharedImages::read(root, version);
      });
  if (!fresh) log::warn("runtime", "failed to read the shared images", {{"error", fresh.error()}});
  if (fresh && *fresh) shared = std::move(**fresh);
}

}  // namespace skiff::runtime
