// Access to the files of a cluster whose users are subordinate IDs of the caller.
#pragma once

#include <functional>

#include "skiff/lib/base/result.hpp"

namespace skiff::localcluster {

// Runs `work` with access to the files of all users of this user's clusters. Without root, that is
// in a child process, so only the result comes back. The caller must be single-threaded.
Result<void> run_as_cluster_root(const std::function<Result<void>()>& work);

}  // namespace skiff::localcluster
