// Watches a set of directories for changes with inotify.
#pragma once

#include <boost/asio/posix/stream_descriptor.hpp>
#include <optional>
#include <string>
#include <vector>

#include "skiff/lib/base/env.hpp"

namespace skiff::sys {

class DirectoryWatcher {
 public:
  explicit DirectoryWatcher(Env env);

  // Adds directories to the watched set. Returns false if one cannot be watched (it is missing, or
  // an inotify limit is reached); the caller should then poll.
  bool watch(const std::vector<std::string>& directories);
  // Returns at the first change since the last call (true), or after `timeout` (false).
  Task<bool> changed(std::optional<Duration> timeout);

 private:
  Env env_;
  asio::posix::stream_descriptor inotify_;
};

}  // namespace skiff::sys
