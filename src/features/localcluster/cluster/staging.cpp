#include "cluster/staging.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>

#include "cluster/image_cache.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/random.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::localcluster {
namespace {

constexpr std::string_view kStagingPrefix = ".skiff-staging-";

std::string parent_directory(const LocalCluster& cluster) {
  return std::filesystem::path(real_directory(cluster)).parent_path();
}

void remove_staged_files(const std::string& directory) {
  const Result<void> removed = remove_cluster_files(directory);
  if (!removed) print_err("warning: {}\n", removed.error().message);
}

}  // namespace

bool has_save(const LocalCluster& cluster) {
  return cmdutil::path_exists(cluster.file(kSaveDirectory));
}

std::string real_directory(const LocalCluster& cluster) {
  std::error_code ec;
  const std::string real = std::filesystem::weakly_canonical(cluster.directory(), ec);
  return ec ? cluster.directory() : real;
}

Result<Staging> Staging::create(const LocalCluster& beside) {
  remove_abandoned(beside);
  const std::string directory =
      parent_directory(beside) + "/" + std::string(kStagingPrefix) + SystemRandom().uuid();
  SKIFF_TRY(ClusterLock lock, ClusterLock::acquire(LocalCluster::at(directory)));
  Staging staging(directory, std::move(lock));
  if (const runtime::ImageCache cache = image_cache_of(beside);
      cmdutil::path_exists(cache.root())) {
    SKIFF_TRY(staging.cache_hold_, cache.hold());
  }
  return staging;
}

void Staging::remove_abandoned(const LocalCluster& beside) {
  std::error_code ec;
  for (const auto& entry : std::filesystem::directory_iterator(parent_directory(beside), ec)) {
    if (!entry.path().filename().string().starts_with(kStagingPrefix)) continue;
    const UniqueFd fd(
        ::open(entry.path().c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
    if (fd && ::flock(fd.get(), LOCK_EX | LOCK_NB) == 0) remove_staged_files(entry.path());
  }
}

Staging::~Staging() {
  std::error_code ec;
  // The lock removes the directory itself, and the clusters directory if that is then empty.
  for (const auto& entry : std::filesystem::directory_iterator(directory_, ec)) {
    remove_staged_files(entry.path());
  }
}

Result<void> Staging::install(const std::string& name, const std::string& path) const {
  const std::string staged = file(name);
  const UniqueFd fd(::open(staged.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!fd || ::syncfs(fd.get()) != 0) return errno_error(errno, "failed to write " + staged);
  int r = ::rename(staged.c_str(), path.c_str());  // replaces only an empty directory
  if (r != 0 && (errno == ENOTEMPTY || errno == EEXIST)) {
    r = ::renameat2(AT_FDCWD, staged.c_str(), AT_FDCWD, path.c_str(), RENAME_EXCHANGE);
  }
  if (r != 0) return errno_error(errno, "failed to replace " + path);
  return files::sync_parent_directory(path);
}

}  // namespace skiff::localcluster
