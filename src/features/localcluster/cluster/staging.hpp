// The directory in which `skiff save`, `reset`, `clone` and `export` prepare their result, so that
// one rename puts it in place. All functions block.
#pragma once

#include <string>

#include "cluster/operations.hpp"

namespace skiff::localcluster {

// A private directory beside a cluster's, which is locked while it is in use. A process has at most
// one at a time. Meanwhile, the image cache keeps all layers, since what is staged may need them.
class Staging {
 public:
  static Result<Staging> create(const LocalCluster& beside);
  // Removes those that commands left when they were killed.
  static void remove_abandoned(const LocalCluster& beside);

  Staging(Staging&& other) noexcept
      : directory_(std::exchange(other.directory_, "")),
        lock_(std::move(other.lock_)),
        cache_hold_(std::move(other.cache_hold_)) {}
  ~Staging();  // removes the directory

  std::string file(const std::string& name) const { return directory_ + "/" + name; }

  // Flushes the entry `name` to disk and moves it to `path`. What was there takes its place, and is
  // removed with this directory. After a crash, `path` is either all old or all new.
  Result<void> install(const std::string& name, const std::string& path) const;

 private:
  Staging(std::string directory, ClusterLock lock)
      : directory_(std::move(directory)), lock_(std::move(lock)) {}
  std::string directory_;
  ClusterLock lock_;
  UniqueFd cache_hold_;
};

// Where `skiff save` keeps the state, in the cluster's directory.
inline constexpr const char* kSaveDirectory = "saved";
bool has_save(const LocalCluster& cluster);

// The cluster's directory without symbolic links, as its nodes know it. It need not exist.
std::string real_directory(const LocalCluster& cluster);

}  // namespace skiff::localcluster
