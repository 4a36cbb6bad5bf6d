// Reads the usage of pods' cgroups, for the built-in runtime and for CRI runtimes.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime {

struct PodCgroup {
  const sys::Cgroups* cgroups;
  std::string group;
};
using FindPodCgroup = std::function<Result<PodCgroup>(const std::string& sandbox_id)>;

// Implements Runtime::sandbox_stats(), with one job for all pods. `find` runs on the loop.
Task<std::vector<Result<Usage>>> read_cgroup_usage(Env env, std::vector<std::string> ids,
                                                   FindPodCgroup find, StatsDetail detail);

}  // namespace skiff::runtime
