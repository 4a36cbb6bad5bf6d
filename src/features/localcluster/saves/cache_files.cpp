// Copies layers between the image cache and files or saves (image_cache.hpp).
#include <fcntl.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cerrno>

#include "cluster/image_cache.hpp"
#include "saves/layout.hpp"
#include "saves/saved_cluster.hpp"
#include "skiff/features/backup/tree_archive.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/stored_formats.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::localcluster {
namespace {

bool is_cache_content(std::string_view path) {
  const std::string_view top = next_token(path, '/');
  return top == "layers" || top == "checksums" || top == "notes";
}

// An export states its version among the notes, because release 0.2.0 refuses any other entry.
std::string export_version_directory(const std::string& root) { return root + "/notes"; }

}  // namespace

Result<void> export_cache(const runtime::ImageCache& cache, const std::string& path) {
  if (struct stat status{}; ::stat(path.c_str(), &status) == 0 && !S_ISREG(status.st_mode)) {
    return bad_request(path + " is not a regular file");
  }
  files::AtomicFile file(path);
  SKIFF_CHECK(file.open());
  const std::optional<cmdutil::LocalUser> user = cmdutil::sudo_user();
  if (user && ::fchown(file.fd(), user->uid, user->gid) != 0) {
    return errno_error(errno, "failed to change the owner of " + path);
  }
  SKIFF_TRY(const UniqueFd hold, cache.hold());
  const auto content = [](const sys::TreeEntry& entry) {
    return is_cache_content(entry.path) ? sys::Transfer::copy : sys::Transfer::skip;
  };
  formats::kImageCacheExport.mark_directory(export_version_directory(cache.root()));
  SKIFF_CHECK(
      run_as_cluster_root([&] { return backup::write_archive(cache.root(), content, file.fd()); }));
  SKIFF_CHECK(file.sync());
  SKIFF_CHECK(file.commit());
  print_out("Wrote {}, with the layers of private images too.\n", path);
  return {};
}

Result<void> import_cache(const runtime::ImageCache& cache, const std::string& path) {
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
  if (!file) return errno_error(errno, "failed to read " + path);
  SKIFF_TRY(const UniqueFd hold, cache.hold());
  const std::string staged = cache.root() + "/ingest/import-" + SystemRandom().uuid();
  const auto admit = [rootless = ::geteuid() != 0](sys::TreeEntry& entry) -> Result<bool> {
    const bool is_in_layer =
        entry.path.starts_with("layers/") && std::ranges::count(entry.path, '/') > 1;
    if (!is_cache_content(entry.path) ||
        !(is_in_layer || S_ISDIR(entry.mode) || S_ISREG(entry.mode))) {
      return invalid("the file was not written by skiff cache export");
    }
    // A layer that loses something here fails its checksum, and is downloaded again.
    adapt_xattrs(entry, rootless);
    return !(rootless && S_ISCHR(entry.mode) && entry.device != makedev(0, 0));
  };
  const auto extract = [&]() -> Result<void> {
    const ScopeExit remove([&] { (void)sys::remove_tree(staged); });
    SKIFF_CHECK(backup::extract_archive(file.get(), staged, admit, layer_part));
    SKIFF_CHECK(formats::kImageCacheExport.check_directory(export_version_directory(staged)));
    if (::syncfs(hold.get()) != 0) return errno_error(errno, "failed to write " + staged);
    return cache.merge(staged);
  };
  return annotate(run_as_cluster_root(extract), path);
}

Result<void> copy_cached_layers(const runtime::ImageCache& cache, const std::string& directory) {
  SKIFF_TRY(const UniqueFd hold, cache.hold());
  SKIFF_TRY(const auto stores, stores_in(directory));
  return run_as_cluster_root([&]() -> Result<void> {
    for (const std::string& store : stores) {
      SKIFF_TRY(const std::set<std::string> layers, runtime::layers_of_store(store));
      if (layers.empty()) continue;
      const auto listed = [&](const sys::TreeEntry& entry) {
        const std::string id = entry.path.substr(0, entry.path.find('/'));
        return layers.contains(id) ? sys::Transfer::copy : sys::Transfer::skip;
      };
      for (const char* part : {"/layers", "/checksums"}) {
        SKIFF_CHECK(sys::copy_tree(cache.root() + part, store + part, listed));
      }
    }
    return {};
  });
}

}  // namespace skiff::localcluster
