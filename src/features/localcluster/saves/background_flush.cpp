#include "saves/background_flush.hpp"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <cerrno>

#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/linux/spawn.hpp"

namespace skiff::localcluster {
namespace {

// Ends when the pipe is closed, also by the death of the command. Returns an errno, or 0.
int flush_until_closed(int pipe, const std::string& directory) {
  constexpr int kPauseMilliseconds = 200;
  ::dup2(pipe, STDIN_FILENO);
  ::closefrom(STDIN_FILENO + 1);  // the command's locks and output end with it
  const UniqueFd disk(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  for (pollfd end{STDIN_FILENO, POLLIN, 0}; disk && ::poll(&end, 1, kPauseMilliseconds) == 0;) {
    if (::syncfs(disk.get()) != 0) return errno;
  }
  return 0;
}

}  // namespace

Result<void> while_flushing(const std::string& directory,
                            const std::function<Result<void>()>& work) {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return errno_error(errno, "failed to create a pipe");
  const UniqueFd reader(ends[0]);
  UniqueFd writer(ends[1]);
  const pid_t child = ::fork();
  if (child < 0) return errno_error(errno, "failed to start a process");
  if (child == 0) {
    writer.reset();
    ::_exit(flush_until_closed(reader.get(), directory));
  }
  const Result<void> done = work();
  writer.reset();
  constexpr int kKilled = 128;
  // The kernel does not report the error to a later flush again.
  const int error = sys::wait_for_child(child);
  if (!done || error == 0) return done;
  return errno_error(error < kKilled ? error : EINTR, "failed to write to " + directory);
}

}  // namespace skiff::localcluster
