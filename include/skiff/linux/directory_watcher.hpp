// Tells when something in a set of directories changes (inotify).
#pragma once

#include <boost/asio/posix/stream_descriptor.hpp>
#include <optional>
#include <string>
#include <vector>

#include "skiff/base/env.hpp"

namespace skiff::sys {

class DirectoryNotices {
 public:
  explicit DirectoryNotices(Env env);

  // From now on also these; those watched already stay. False when the system has no watches left:
  // then look now and then.
  bool watch(const std::vector<std::string>& directories);
  // Returns at the first change since the last call (true), or after `limit` (false).
  Task<bool> changed(std::optional<Duration> limit);

 private:
  Env env_;
  asio::posix::stream_descriptor notices_;
};

}  // namespace skiff::sys
