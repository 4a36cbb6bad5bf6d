#include "cluster/layer_services.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>

#include <cerrno>

#include "cluster/image_cache.hpp"
#include "skiff/node/runtime/image_host.hpp"

namespace skiff::localcluster {

std::string pulls_directory(const LocalCluster& cluster) { return cluster.file("pulls"); }

std::string layer_socket(const LocalCluster& cluster, const LocalClusterSettings& settings,
                         int number) {
  return fmt::format("{}/{}.sock", pulls_directory(cluster),
                     settings.image_cache ? "cache" : node_name(number));
}

Result<void> start_cache_service(const LocalCluster& cluster) {
  SKIFF_TRY(const LocalClusterSettings settings, cluster.settings());
  if (!settings.image_cache) return {};
  SKIFF_TRY(UniqueFd listener, runtime::listen_at(layer_socket(cluster, settings, 1)));
  return runtime::start_layer_service(std::move(listener), "", image_cache_of(cluster).root());
}

Result<CacheWatch> CacheWatch::open(const LocalCluster& cluster) {
  const runtime::ImageCache cache = image_cache_of(cluster);
  SKIFF_TRY(const UniqueFd hold, cache.hold());
  CacheWatch out;
  for (const char* part : kSharedCacheParts) {
    const std::string path = cache.root() + part;
    UniqueFd directory(::open(path.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (!directory) return errno_error(errno, "failed to open " + path);
    out.directories_.emplace(path, std::move(directory));
  }
  return out;
}

bool CacheWatch::is_lost() const {
  return std::ranges::any_of(directories_, [](const auto& entry) {
    struct stat opened {};
    struct stat named {};
    if (::stat(entry.first.c_str(), &named) != 0) return errno == ENOENT;
    return ::fstat(entry.second.get(), &opened) == 0 && opened.st_ino != named.st_ino;
  });
}

}  // namespace skiff::localcluster
