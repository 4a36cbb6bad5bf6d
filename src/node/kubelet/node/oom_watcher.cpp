#include "node/oom_watcher.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <boost/asio/posix/stream_descriptor.hpp>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubelet {
namespace {

// Each read returns one record (Documentation/ABI/testing/dev-kmsg), such as
// "6,812,5140900,-;oom-kill:constraint=CONSTRAINT_NONE,...,global_oom,...,task=cc,pid=7,uid=0".
// Returns whether more may follow.
bool read_oom_records(int fd, const std::function<void(std::string)>& report) {
  for (char buffer[8192];;) {
    const ssize_t size = ::read(fd, buffer, sizeof buffer);
    if (size < 0 && errno == EPIPE) continue;  // older records were overwritten
    if (size <= 0) return size < 0 && errno == EAGAIN;
    std::string_view text(buffer, static_cast<std::size_t>(size));
    text.remove_prefix(text.find(';') + 1);
    // A process chooses its own name, which may contain any of these words.
    const std::size_t task = text.find(",task="), pid = text.rfind(",pid=");
    if (!text.starts_with("oom-kill:") || pid == std::string_view::npos || task > pid ||
        text.find(",global_oom,") > task)
      continue;
    std::string_view rest = text.substr(pid + 5);
    report(fmt::format("System OOM encountered, victim process: {}, pid: {}",
                       text.substr(task + 6, pid - task - 6), next_token(rest, ',')));
  }
}

}  // namespace

Task<void> watch_system_ooms(Env env, std::string path, std::function<void(std::string)> report) {
  if (const int fd = ::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC); fd >= 0) {
    asio::posix::stream_descriptor records(env.executor, fd);
    ::lseek(fd, 0, SEEK_END);
    // In LXC containers, it is often a link to the console.
    while (::isatty(fd) == 0 && read_oom_records(fd, report))
      co_await records.async_wait(asio::posix::descriptor_base::wait_read, asio::use_awaitable);
  }
  log::debug("kubelet", "failed to read the kernel's log; there will be no SystemOOM Events",
             {{"path", path}});
}

}  // namespace skiff::kubelet
