// The caches of this process that fail to follow their source, for `skiff status`. The Supervisor
// of `env` keeps the list; without one, it is empty. Thread-safe.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "skiff/lib/base/env.hpp"

namespace skiff {

// A name is listed for as long as one of its reports exists.
using StaleCacheReport = std::shared_ptr<const void>;
[[nodiscard]] StaleCacheReport report_stale_cache(const Env& env, const std::string& name,
                                                  std::string error);

// The latest error for each name.
std::map<std::string, std::string> stale_caches(const Env& env);

}  // namespace skiff
