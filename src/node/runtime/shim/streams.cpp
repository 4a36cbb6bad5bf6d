// Copies container output to the log and to attached clients, and reads what new processes report
// before exec.
#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "shim/shim.hpp"
#include "shim/step_runner.hpp"
#include "skiff/lib/linux/descriptor_passing.hpp"

namespace skiff::runtime::shim {

HeldPipe::HeldPipe(Loop& loop, UniqueFd fd, std::list<HeldPipe>& owner)
    : loop_(loop), fd_(std::move(fd)), owner_(owner) {
  loop_.watch(fd_.get(), *this, 0);
}

void HeldPipe::ready() {
  owner_.remove_if([self = this](const HeldPipe& pipe) { return &pipe == self; });
}

Sink::Sink(Loop& loop, Output& source, UniqueFd fd)
    : loop_(loop), source_(source), fd_(std::move(fd)) {
  ::fcntl(fd_.get(), F_SETFL, O_NONBLOCK);
  loop_.watch(fd_.get(), *this, 0);
}

Sink::~Sink() {
  loop_.forget(fd_.get());
  if (!full()) return;
  // The rest is what the container left in its own pipe. Without privileges, the limit is 1 MiB.
  if (::fcntl(fd_.get(), F_SETPIPE_SZ, static_cast<int>(pending_.size()) + (1 << 20)) < 0) {
    ::fcntl(fd_.get(), F_SETPIPE_SZ, 1 << 20);
  }
  (void)!::write(fd_.get(), pending_.data(), pending_.size());
}

bool Sink::write(std::string_view data) {
  if (!full()) {
    const ssize_t n = ::write(fd_.get(), data.data(), data.size());
    if (n < 0 && errno != EAGAIN) return false;
    data.remove_prefix(n < 0 ? 0 : static_cast<std::size_t>(n));
    if (!data.empty()) loop_.change(fd_.get(), *this, EPOLLOUT);
  }
  pending_.append(data);
  return true;
}

void Sink::ready() {
  // With nothing pending, the only event is that the client has closed its end.
  const std::string rest = std::exchange(pending_, {});
  loop_.change(fd_.get(), *this, 0);
  source_.update_sinks(!rest.empty() && write(rest) ? nullptr : this);  // may destroy this object
}

void Output::attach(UniqueFd pipe) {
  if (fd_) sinks_.emplace_back(shim_.loop(), *this, std::move(pipe));
}

void Output::update_sinks(const Sink* gone) {
  sinks_.remove_if([gone](const Sink& sink) { return &sink == gone; });
  const bool pause = std::ranges::any_of(sinks_, &Sink::full);
  if (std::exchange(paused_, pause) == pause) return;
  pause ? shim_.loop().forget(fd_.get()) : shim_.loop().watch(fd_.get(), *this);
}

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
  sinks_.remove_if([data](Sink& sink) { return !sink.write(data); });
  update_sinks();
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
  sinks_.clear();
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
