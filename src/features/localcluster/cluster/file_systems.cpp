#include "skiff/features/localcluster/file_systems.hpp"

#include <fcntl.h>
#include <sched.h>
#include <unistd.h>

#include <filesystem>

#include "cluster/image_cache.hpp"
#include "cluster/staging.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/linux/file_tree.hpp"

namespace skiff::localcluster {

std::vector<sys::FileSystemSupport> probe_file_systems(const LocalCluster& cluster) {
  // What an interrupted probe leaves in the cluster's own directory would count as its data.
  const std::string own = real_directory(cluster);
  const std::string parent = std::filesystem::path(own).parent_path();
  const bool is_apart =
      ::access(own.c_str(), F_OK) == 0 &&
      (sys::is_mount_root(AT_FDCWD, own.c_str()) || ::access(parent.c_str(), W_OK) != 0);
  return sys::probe_file_systems(is_apart ? own : parent, image_cache_of(cluster).root());
}

Result<void> require_usable_file_systems(const LocalCluster& cluster) {
  constexpr int kUnusable = 3;
  // In a namespace without capabilities, the probe would blame the file system.
  if (std::string blocker = userns_blocker(); !blocker.empty()) {
    return Error{Code::forbidden, std::move(blocker)};
  }
  const Result<int> code = run_as_namespace_root(find_id_mappings(), CLONE_NEWNS, [&] {
    for (const sys::FileSystemSupport& found : probe_file_systems(cluster)) {
      if (found.unusable) {
        print_err("skiff: {}\n", found.describe(*found.unusable));
        return kUnusable;
      }
      if (!found.incomplete) continue;
      print_err("warning: some images will fail, because {}; {}\n",
                found.describe(*found.incomplete), kOtherFileSystemAdvice);
    }
    return 0;
  });
  // Without namespaces, the start fails and names that cause.
  if (!code || *code != kUnusable) return {};
  return Error{Code::invalid,
               fmt::format("no container can run there; {}", kOtherFileSystemAdvice)};
}

}  // namespace skiff::localcluster
