#include "cluster/image_cache.hpp"

#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

#include "cluster/staging.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/stored_formats.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::localcluster {
namespace {

using runtime::ImageCache;

constexpr const char* kCacheDirectory = ".image-cache";  // no cluster can have this name
constexpr const char* kDefaultCacheLimit = "10Gi";
constexpr int kCacheIsBusy = 2;  // an exit code

bool is_own(const std::string& path) {
  struct stat status {};
  return ::stat(path.c_str(), &status) == 0 && status.st_uid == ::geteuid();
}

// Each user of the directory `clusters` has a cache, because the layers' owners differ. It is found
// by its owner, which also works in a user namespace.
ImageCache own_cache_in(const std::filesystem::path& clusters) {
  const std::string first = clusters / kCacheDirectory;
  if (is_own(first)) return ImageCache(first);
  for (const std::string& name : files::list_or_empty(clusters)) {
    if (name.starts_with(kCacheDirectory + std::string("-of-")) && is_own(clusters / name))
      return ImageCache(clusters / name);
  }
  return ImageCache(cmdutil::path_exists(first) ? fmt::format("{}-of-{}", first, ::geteuid())
                                                : first);
}

std::string limit_path(const ImageCache& cache) { return cache.root() + "/limit"; }

Result<api::Quantity> parse_cache_limit(std::string_view text) {
  const Result<api::Quantity> size = api::Quantity::parse(text);
  if (size && !size->negative()) return size;
  return bad_request("expected a size such as 20Gi");
}

Result<api::Quantity> read_cache_limit(const ImageCache& cache) {
  const Result<std::string> text = files::read(limit_path(cache));
  if (!text && text.error().code != Code::not_found) return text.error();
  return annotate(parse_cache_limit(text ? trim(*text) : kDefaultCacheLimit), limit_path(cache));
}

// The clusters that may use the cache, also those whose settings are unreadable.
Result<std::vector<LocalCluster>> clusters_beside(const ImageCache& cache) {
  const std::filesystem::path parent = std::filesystem::path(cache.root()).parent_path();
  SKIFF_TRY(const std::vector<std::string> names, files::list(parent));
  std::vector<LocalCluster> out;
  for (const std::string& name : names) {
    const auto cluster = LocalCluster::at(parent / name);
    if (!is_own(cluster.directory())) continue;
    if (cluster.exists() || cmdutil::path_exists(cluster.file("node-1/images")))
      out.push_back(cluster);
  }
  return out;
}

// Those of all running and stopped clusters, and of their saves.
Result<std::set<std::string>> used_layers(const ImageCache& cache) {
  SKIFF_TRY(const auto clusters, clusters_beside(cache));
  std::set<std::string> out;
  for (const LocalCluster& cluster : clusters) {
    for (const std::string& directory : {cluster.directory(), cluster.file(kSaveDirectory)}) {
      const auto settings = LocalCluster::at(directory).settings();
      if (!settings && settings.error().reason == formats::kNewerFormat) return settings.error();
      if (settings && !settings->image_cache) continue;
      SKIFF_TRY(const auto stores, stores_in(directory));
      for (const std::string& store : stores) {
        SKIFF_TRY(auto layers, annotate(runtime::layers_of_store(store),
                                        "failed to list the images of " + cluster.name()));
        out.merge(layers);
      }
    }
  }
  return out;
}

Result<UniqueFd> lock_cache(const ImageCache& cache, Duration wait) {
  constexpr Duration kPollInterval = 10ms;
  for (auto attempts = wait / kPollInterval;; --attempts) {
    Result<UniqueFd> lock = cache.try_lock();
    if (lock || lock.error().code != Code::conflict || attempts == 0) return lock;
    ::usleep(10'000);
  }
}

// Unused layers may take the limit, but never more than is left for other files.
Result<std::uint64_t> bytes_for_unused_layers(const ImageCache& cache) {
  SKIFF_TRY(const api::Quantity limit, read_cache_limit(cache));
  struct statvfs disk {};
  if (::statvfs(cache.root().c_str(), &disk) != 0)
    return errno_error(errno, "failed to read " + cache.root());
  return std::min<std::uint64_t>(static_cast<std::uint64_t>(limit.value()),
                                 std::uint64_t{disk.f_bavail} * disk.f_frsize);
}

enum class CacheTrim : std::uint8_t { to_limit, all_unused };

// Fails with conflict if the cache stays in use for `wait`.
Result<ImageCache::Usage> trim_cache(const ImageCache& cache, CacheTrim extent, Duration wait) {
  Result<UniqueFd> lock = lock_cache(cache, wait);
  if (!lock && lock.error().code == Code::not_found) return ImageCache::Usage();
  if (!lock) return lock.error();
  std::uint64_t kept_bytes = 0;
  if (extent == CacheTrim::to_limit) {
    SKIFF_TRY(kept_bytes, bytes_for_unused_layers(cache));
  }
  SKIFF_TRY(const auto used, used_layers(cache));
  SKIFF_TRY(const ImageCache::Usage usage, cache.discard_unused(used, kept_bytes));
  SKIFF_TRY(const auto clusters, clusters_beside(cache));
  if (clusters.empty() && usage.unused.layers == 0 && !cmdutil::path_exists(limit_path(cache))) {
    SKIFF_CHECK(remove_cluster_files(cache.root()));
    remove_empty_parents(cache.root());
    return usage;
  }
  lock->reset();  // pulls need not wait for the slow part
  for (const std::string& name : files::list_or_empty(cache.trash())) {
    SKIFF_CHECK(remove_cluster_files(cache.trash() + "/" + name));
  }
  return usage;
}

std::string describe_amount(const ImageCache::Amount& amount) {
  return fmt::format("{} layer{}, {:.1f} MB", amount.layers, amount.layers == 1 ? "" : "s",
                     static_cast<double>(amount.bytes) / 1e6);
}

Result<void> print_cache_status(const ImageCache& cache) {
  SKIFF_TRY(const auto used, used_layers(cache));
  SKIFF_TRY(const api::Quantity limit, read_cache_limit(cache));
  const ImageCache::Usage usage = cache.usage(used);
  print_out("Directory: {}\nIn use:    {}\nUnused:    {} (limit {})\n", cache.root(),
            describe_amount(usage.used), describe_amount(usage.unused), limit.to_string());
  return {};
}

Result<void> prune_cache(const ImageCache& cache, CacheTrim extent) {
  const auto usage = trim_cache(cache, extent, 30s);
  if (!usage && usage.error().code == Code::conflict) {
    return Error{Code::conflict,
                 "failed to prune the image cache: a cluster is pulling an image or being copied; "
                 "try again later, and resume paused clusters"};
  }
  if (!usage) return usage.error();
  print_out("Removed {}. Clusters and saves use {}.\n", describe_amount(usage->discarded),
            describe_amount(usage->used));
  return {};
}

Result<void> run_cache_command(const ImageCache& cache, const std::vector<std::string>& words) {
  if (words[0] == "status") return print_cache_status(cache);
  if (words[0] == "prune") return prune_cache(cache, CacheTrim::all_unused);
  if (words[0] == "export") return export_cache(cache, words[1]);
  if (words[0] == "import") {
    SKIFF_CHECK(import_cache(cache, words[1]));
    return print_cache_status(cache);
  }
  SKIFF_TRY(const api::Quantity limit, parse_cache_limit(words[1]));
  SKIFF_CHECK(files::write_private(limit_path(cache), limit.to_string() + "\n"));
  return prune_cache(cache, CacheTrim::to_limit);
}

}  // namespace

ImageCache image_cache_of(const LocalCluster& cluster) {
  return own_cache_in(std::filesystem::path(real_directory(cluster)).parent_path());
}

Result<std::vector<std::string>> stores_in(const std::string& directory) {
  SKIFF_TRY(const std::vector<std::string> names, files::list(directory));
  std::vector<std::string> out;
  for (const std::string& name : names) {
    if (node_number(name) > 0) out.push_back(directory + "/" + name + "/images");
  }
  return out;
}

void release_image_cache(const LocalCluster& cluster) {
  const ImageCache cache = image_cache_of(cluster);
  // Other clusters apply the limit themselves when they are done with the cache.
  const auto others = clusters_beside(cache);
  const auto done = trim_cache(cache, CacheTrim::to_limit, others && others->empty() ? 5s : 0s);
  if (done || done.error().code == Code::conflict) return;
  print_err("warning: failed to trim the image cache: {}\n", done.error().message);
}

Result<int> cache_main(cmdutil::CommandLine& line) {
  const char* usage =
      "usage: skiff cache status         show the size of the image cache\n"
      "       skiff cache prune          remove the layers that no cluster or save uses\n"
      "       skiff cache limit SIZE     keep at most SIZE of such layers (default 10Gi)\n"
      "       skiff cache export FILE    write it and the kept saves to a file, such as for the "
      "next CI run\n"
      "       skiff cache import FILE    add the layers and saves of a file that you trust\n\n"
      "The cache holds the image layers of all your local clusters, and outlives them.\n";
  SKIFF_TRY(
      const auto words,
      line.parse_subcommand(
          usage,
          {{"status", {0}}, {"prune", {0}}, {"limit", {1}}, {"export", {1}}, {"import", {1}}}));
  SKIFF_CHECK(run_cache_command(own_cache_in(clusters_directory()), words));
  return 0;
}

Result<int> trim_cache_main(cmdutil::CommandLine& line) {
  SKIFF_TRY(const auto words, line.parse("skiff up starts this process.\n", {1}));
  const auto done = trim_cache(image_cache_of(LocalCluster::at(words[0])), CacheTrim::to_limit, 0s);
  if (done) return 0;
  if (done.error().code == Code::conflict) return kCacheIsBusy;
  return done.error();
}

Task<bool> trim_image_cache(Env env, LocalCluster cluster) {
  const sys::Program trim{.argv = {"/proc/self/exe", kTrimCacheCommand, cluster.directory()},
                          .timeout = 1h};
  IsolatedCalls calls(env);
  const Result<sys::ProgramResult> done = co_await calls.run(
      "trim", IsolatedCalls::kNoLimit, [trim] { return sys::run_program(trim); });
  if (done && done->status == kCacheIsBusy) co_return false;
  if (!done || done->status != 0) {
    log::warn("up", "failed to trim the image cache",
              {{"error", done ? done->errors : done.error().message}});
  }
  co_return true;
}

}  // namespace skiff::localcluster
