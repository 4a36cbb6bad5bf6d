// Watches directories with inotify.
#include "skiff/lib/linux/directory_watcher.hpp"

#include <sys/inotify.h>

namespace skiff::sys {
namespace {

constexpr std::uint32_t kEvents =
    IN_CLOSE_WRITE | IN_MOVE | IN_DELETE | IN_CREATE | IN_DELETE_SELF | IN_ONLYDIR;

Task<void> read_events(asio::posix::stream_descriptor* from, bool* changed) {
  char buffer[4096];
  const auto target = asio::buffer(buffer);
  co_await from->async_read_some(target, asio::use_awaitable);
  *changed = true;
}

}  // namespace

DirectoryWatcher::DirectoryWatcher(Env env) : env_(env), inotify_(env.executor) {
  const int fd = ::inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
  if (fd >= 0) inotify_.assign(fd);
}

bool DirectoryWatcher::watch(const std::vector<std::string>& directories) {
  bool all_watched = inotify_.is_open();
  for (const std::string& directory : directories) {
    if (!inotify_.is_open()) break;
    all_watched &= ::inotify_add_watch(inotify_.native_handle(), directory.c_str(), kEvents) >= 0;
  }
  return all_watched;
}

Task<bool> DirectoryWatcher::changed(std::optional<Duration> timeout) {
  bool changed = false;
  if (!inotify_.is_open()) {
    co_await env_.clock->sleep_for(timeout.value_or(10s));
  } else if (timeout) {
    co_await race(read_events(&inotify_, &changed), env_.clock->sleep_for(*timeout));
  } else {
    co_await read_events(&inotify_, &changed);
  }
  co_return changed;
}

}  // namespace skiff::sys
