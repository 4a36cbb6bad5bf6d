// Copies layers between the image cache and files or saves (image_cache.hpp).
#include <fcntl.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

#include "cluster/image_cache.hpp"
#include "saves/copies.hpp"
#include "saves/layout.hpp"
#include "saves/saved_cluster.hpp"
#include "skiff/features/backup/tree_archive.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/stored_formats.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/file_tree.hpp"
#include "skiff/program/cmdutil/local_user.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::localcluster {
namespace {

bool is_cache_content(std::string_view path) {
  const std::string_view top = next_token(path, '/');
  return top == "layers" || top == "checksums" || top == "notes";
}

// An export states its version among the notes, because release 0.2.0 refuses any other entry.
std::string export_version_directory(const std::string& root) { return root + "/notes"; }

// For the same reason, each kept save is an archive there, named this and the save's name.
constexpr std::string_view kSaveNote = "notes/save-";

// Release 0.2.0 imports those archives as notes.
bool is_exported(std::string_view path) {
  return is_cache_content(path) && !path.starts_with(kSaveNote);
}

// Makes `directory` a copy of the cache, with the archives of `saves`.
Result<void> stage_cache_with(const std::vector<NamedSave>& saves, const runtime::ImageCache& cache,
                              const Staging& staging, const std::string& directory) {
  SKIFF_CHECK(run_as_cluster_root([&] {
    return sys::copy_tree(cache.root(), directory, [](const sys::TreeEntry& entry) {
      return is_exported(entry.path) ? sys::Transfer::share : sys::Transfer::skip;
    });
  }));
  for (const NamedSave& save : saves) {
    SKIFF_TRY(const ClusterLock lock, save.lock_existing());
    SKIFF_TRY(SavedCluster saved, stage_named(save, staging));
    report_lost_layers(saved, cache);
    const CopiedSettings copy = settings_without_access(saved.settings);
    saved.settings = copy.settings;
    if (!copy.omitted.empty()) {  // a cluster that starts from the file cannot tell
      print_out("In the file, the save \"{}\" does not have these flags of the original: {}.\n",
                save.name(), join(copy.omitted, ", "));
    }
    const std::string path = fmt::format("{}/{}{}", directory, kSaveNote, save.name());
    SKIFF_CHECK(annotate(write_save_file(saved, path), "the save " + save.name()));
    SKIFF_CHECK(remove_cluster_files(staging.file(kStagedCluster)));
  }
  return {};
}

// Moves the archives out of an extracted cache, and gives them the names of their saves.
Result<void> move_save_notes(const std::string& root, const std::string& to) {
  SKIFF_TRY(const std::vector<std::string> names, files::list(root + "/notes"));
  for (const std::string& name : names) {
    const std::string note = "notes/" + name;
    if (!note.starts_with(kSaveNote)) continue;
    std::error_code ec;
    const std::filesystem::path from = std::filesystem::path(root) / note;
    const std::filesystem::path target = std::filesystem::path(to) / note.substr(kSaveNote.size());
    std::filesystem::rename(from, target, ec);
    if (ec) std::filesystem::copy_file(from, target, ec);  // the cache may be on another disk
    if (!ec) std::filesystem::remove(from, ec);
    if (ec) return errno_error(ec.value(), "failed to move " + from.string());
  }
  return {};
}

Result<void> import_save(const std::string& name, const std::string& path, const Staging& staging) {
  SKIFF_TRY(const NamedSave save, NamedSave::named(name, beside_own_saves()));
  SKIFF_CHECK(remove_cluster_files(staging.file(kStagedCluster)));
  SKIFF_TRY(const SavedCluster saved, stage_file(path, staging, "", FileTrust::trusted));
  SKIFF_TRY(const ClusterLock lock, save.lock());
  if (!save.exists()) {
    SKIFF_CHECK(save.install(staging, kStagedCluster, {.kept = true}));
    print_out("Added the save \"{}\" of {}.\n", name, format_time(saved.time));
  } else if (const auto time = time_of_save(save.state_directory()); !time || *time != saved.time) {
    print_err(
        "warning: keeping your save \"{0}\", which differs from the file's; to replace it, run "
        "skiff "
        "saves rm {0} and import again\n",
        name);
  }
  return {};
}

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
  formats::kImageCacheExport.mark_directory(export_version_directory(cache.root()));
  std::vector<NamedSave> saves;
  for (NamedSave& save : NamedSave::all(beside_own_saves())) {
    SKIFF_TRY(const SaveOwnership ownership, save.ownership());
    if (ownership.kept) saves.push_back(std::move(save));
  }
  SKIFF_TRY(const Staging staging, Staging::create(beside_own_saves()));
  const std::string root = saves.empty() ? cache.root() : staging.file("cache");
  if (!saves.empty()) SKIFF_CHECK(stage_cache_with(saves, cache, staging, root));
  const auto content = [&](const sys::TreeEntry& entry) {
    return !saves.empty() || is_exported(entry.path) ? sys::Transfer::copy : sys::Transfer::skip;
  };
  SKIFF_CHECK(run_as_cluster_root([&] { return backup::write_archive(root, content, file.fd()); }));
  SKIFF_CHECK(file.sync());
  SKIFF_CHECK(file.commit());
  print_out("Wrote {}, with the layers of private images too.\n", path);
  for (const NamedSave& save : saves)
    print_out("It has the save \"{}\", with its Secrets in the clear.\n", save.name());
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
  SKIFF_TRY(const Staging staging, Staging::create(beside_own_saves()));
  const std::string saves = staging.file("saves");
  SKIFF_CHECK(files::make_private_directory(saves));
  const auto extract = [&]() -> Result<void> {
    const ScopeExit remove([&] { (void)sys::remove_tree(staged); });
    SKIFF_CHECK(backup::extract_archive(file.get(), staged, admit, layer_part));
    SKIFF_CHECK(formats::kImageCacheExport.check_directory(export_version_directory(staged)));
    if (::syncfs(hold.get()) != 0) return errno_error(errno, "failed to write " + staged);
    SKIFF_CHECK(move_save_notes(staged, saves));
    return cache.merge(staged);
  };
  SKIFF_CHECK(annotate(run_as_cluster_root(extract), path));
  SKIFF_TRY(const std::vector<std::string> names, files::list(saves));
  for (const std::string& name : names) {
    SKIFF_CHECK(annotate(import_save(name, fmt::format("{}/{}", saves, name), staging),
                         fmt::format("{}: the save {}", path, name)));
  }
  return {};
}

void report_lost_layers(const SavedCluster& saved, const runtime::ImageCache& cache) {
  const Result<std::vector<std::string>> stores = stores_in(saved.directory);
  if (!saved.settings.image_cache || !stores) return;
  std::set<std::string> lost;
  for (const std::string& store : *stores) {
    Result<std::set<std::string>> layers = runtime::layers_of_store(store);
    if (layers) lost.merge(*layers);
  }
  std::erase_if(lost, [&](const std::string& id) {
    return cmdutil::path_exists(cache.root() + "/layers/" + id);
  });
  if (lost.empty()) return;
  print_err(
      "warning: the image cache has lost {} layer{} of the save of {}; nodes pull those images "
      "again, and you must load the others again\n",
      lost.size(), lost.size() == 1 ? "" : "s", format_time(saved.time));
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
