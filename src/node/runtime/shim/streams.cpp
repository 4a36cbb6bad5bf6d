// Copies container output to the log, and reads what new processes report before exec.
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>

#include "shim/shim.hpp"
#include "shim/step_runner.hpp"
#include "skiff/lib/linux/descriptor_passing.hpp"

namespace skiff::runtime::shim {

bool Output::read_some() {
  static char buffer[64U << 10U];
  if (!fd_) return false;
  ssize_t n = ::read(fd_.get(), buffer, sizeof buffer);
  if (n > 0) {
    deliver(std::string_view(buffer, static_cast<std::size_t>(n)));
    return true;
  }
  if (n < 0 && (errno == EAGAIN || errno == EINTR)) return errno == EINTR;
  close();  // EOF, or EIO: a terminal whose other side is gone
  return false;
}

void Output::deliver(std::string_view data) {
  std::string lines;
  std::int64_t now = wall_nanoseconds();
  splitter_.feed(data, now, lines);
  if (!lines.empty()) container_.log->write(lines, now);
  std::erase_if(sinks, [data](const UniqueFd& sink) {
    // Disconnect a reader whose pipe is full, instead of dropping part of its output.
    return ::write(sink.get(), data.data(), data.size()) != static_cast<ssize_t>(data.size());
  });
}

void Output::drain() {
  // A process that outlives the container may keep writing. This much empties the largest pipe.
  constexpr int max_reads = 64;
  for (int i = 0; i < max_reads && read_some(); ++i) {
  }
}

void Output::close() {
  if (!fd_) return;
  shim_.loop().forget(fd_.get());
  if (fd_.get() == container_.terminal.get()) {
    (void)fd_.release();  // Container::terminal owns it
  } else {
    fd_.reset();
  }
  std::string lines;
  std::int64_t now = wall_nanoseconds();
  splitter_.finish(now, lines);
  if (!lines.empty()) container_.log->write(lines, now);
  sinks.clear();
}

void Report::drain(bool exited) {
  while (fd_) {
    char buffer[4096];
    // After exec, a container could pass off any descriptor as a terminal.
    auto [n, passed] =
        sys::receive_with_descriptors(fd_.get(), buffer, about_to_exec_ ? 0 : 1, MSG_DONTWAIT);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EAGAIN && !exited) return;
    if (n <= 0) break;
    if (!passed.empty())
      (exec_ ? exec_->terminal : container_->terminal) = std::move(passed.front());
    if (buffer[0] == StepRunner::about_to_exec && n == 1) {
      about_to_exec_ = true;
    } else if (buffer[0] != StepRunner::terminal_message) {
      failure_.assign(buffer + 1, static_cast<std::size_t>(n - 1));
    }
  }
  if (!fd_) return;
  shim_.loop().forget(fd_.get());
  fd_.reset();
  shim_.follow_late_forks();
  // These destroy this object.
  if (failure_.empty() && about_to_exec_) return shim_.launched(container_, exec_);
  if (failure_.empty()) {
    failure_ =
        "the process was killed before it executed its program (is its memory limit too low?)";
  }
  std::string reason = std::move(failure_);
  shim_.launch_failed(container_, exec_, reason);
}

}  // namespace skiff::runtime::shim
