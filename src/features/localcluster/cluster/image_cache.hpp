// The image cache of a user's local clusters, as the host sees it: it knows all of its users, and
// so only it removes layers. See docs/decisions/0098-image-cache.md. All functions but the last
// block, and need a single-threaded caller.
#pragma once

#include <string>
#include <vector>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/node/runtime/image_cache.hpp"
#include "skiff/program/cmdutil/command_line.hpp"

namespace skiff::localcluster {

// It is beside the cluster's directory, and serves the clusters there. It need not exist.
runtime::ImageCache image_cache_of(const LocalCluster& cluster);

// The image stores of the cluster or save in `directory`.
Result<std::vector<std::string>> stores_in(const std::string& directory);

// The file holds unpacked layers, which an import cannot verify. In saves/cache_files.cpp.
Result<void> export_cache(const runtime::ImageCache& cache, const std::string& path);
Result<void> import_cache(const runtime::ImageCache& cache, const std::string& path);

// Gives the nodes of the save in `directory` the layers that they have in `cache`, so that the save
// no longer depends on that.
Result<void> copy_cached_layers(const runtime::ImageCache& cache, const std::string& directory);

// Applies the cache's limit after `cluster` was deleted, and removes an empty cache with its last
// cluster. Prints a warning if that fails.
void release_image_cache(const LocalCluster& cluster);

Result<int> cache_main(cmdutil::CommandLine& line);

// Applies the limit in a process of its own, which runs trim_cache_main(). Returns false if that
// should be repeated later.
inline constexpr const char* kTrimCacheCommand = "trim-image-cache";
Result<int> trim_cache_main(cmdutil::CommandLine& line);
Task<bool> trim_image_cache(Env env, LocalCluster cluster);

}  // namespace skiff::localcluster
