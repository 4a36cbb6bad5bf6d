// The shim's epoll loop.
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <ctime>

#include "shim/shim.hpp"
#include "skiff/lib/linux/descriptor_passing.hpp"

namespace skiff::runtime::shim {
namespace {

std::int64_t read_clock(clockid_t id) noexcept {
  timespec t{};
  ::clock_gettime(id, &t);
  return t.tv_sec * 1'000'000'000LL + t.tv_nsec;
}

}  // namespace

std::int64_t wall_nanoseconds() noexcept { return read_clock(CLOCK_REALTIME); }
std::int64_t monotonic_nanoseconds() noexcept { return read_clock(CLOCK_MONOTONIC); }

Loop::Loop() : epoll_(::epoll_create1(EPOLL_CLOEXEC)) {}

void Loop::watch(int fd, Watcher& watcher, bool writable) {
  epoll_event event{};
  event.events = writable ? EPOLLIN | EPOLLOUT : EPOLLIN;
  event.data.ptr = &watcher;
  ::epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, fd, &event);
}

void Loop::change(int fd, Watcher& watcher, bool writable) {
  epoll_event event{};
  event.events = writable ? EPOLLIN | EPOLLOUT : EPOLLIN;
  event.data.ptr = &watcher;
  ::epoll_ctl(epoll_.get(), EPOLL_CTL_MOD, fd, &event);
}

void Loop::forget(int fd) { ::epoll_ctl(epoll_.get(), EPOLL_CTL_DEL, fd, nullptr); }

void Loop::run_once(std::int64_t deadline) {
  int timeout = -1;
  if (deadline > 0) {
    const std::int64_t wait = deadline - monotonic_nanoseconds();
    timeout =
        wait <= 0 ? 0 : static_cast<int>(std::min<std::int64_t>(wait / 1'000'000 + 1, INT32_MAX));
  }
  // One at a time: a handler may destroy other watchers.
  epoll_event event{};
  if (::epoll_wait(epoll_.get(), &event, 1, timeout) == 1) {
    static_cast<Watcher*>(event.data.ptr)->ready();
  }
}

void Client::ready() {
  if (wants_write_) flush();
  if (!dead_) receive();
}

void Client::receive() {
  static char buffer[16384];
  auto [n, passed] =
      sys::receive_with_descriptors(fd_.get(), buffer, protocol::max_descriptors, MSG_DONTWAIT);
  if (n < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (n <= 0) {
    dead_ = true;
    return;
  }
  for (UniqueFd& fd : passed) received_.push_back(std::move(fd));
  if (received_.size() > 2 * protocol::max_descriptors) {
    dead_ = true;
    return;
  }
  input_.append(buffer, static_cast<std::size_t>(n));
  handle_input();
}

void Client::handle_input() {
  std::size_t at = 0;
  protocol::Message m;
  std::size_t used = 0;
  while (!dead_) {
    auto outcome = protocol::parse(std::string_view(input_).substr(at), m, used);
    if (outcome == protocol::Parse::more) break;
    if (outcome == protocol::Parse::damaged || m.descriptors > received_.size()) {
      dead_ = true;
      return;
    }
    std::vector<UniqueFd> descriptors;
    for (int i = 0; i < m.descriptors; ++i) {
      descriptors.push_back(std::move(received_.front()));
      received_.pop_front();
    }
    shim_.handle(*this, m, std::move(descriptors));
    at += used;
  }
  if (at == input_.size()) {
    std::string().swap(input_);  // launch plans are large and rare: give the memory back
  } else {
    input_.erase(0, at);
  }
}

void Client::send(std::string frame, std::vector<UniqueFd> descriptors) {
  queued_ += frame.size();
  if (queued_ > max_queued) {
    dead_ = true;
    return;
  }
  Outgoing out;
  out.bytes = std::move(frame);
  out.descriptors = std::move(descriptors);
  output_.push_back(std::move(out));
  flush();
}

void Client::flush() {
  while (!output_.empty() && !dead_) {
    Outgoing& out = output_.front();
    const ssize_t n = sys::send_with_descriptors(
        fd_.get(), std::string_view(out.bytes).substr(out.sent), out.descriptors, MSG_DONTWAIT);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EAGAIN) break;
    if (n < 0) {
      dead_ = true;
      return;
    }
    out.descriptors.clear();
    out.sent += static_cast<std::size_t>(n);
    if (out.sent < out.bytes.size()) continue;
    queued_ -= out.bytes.size();
    output_.pop_front();
  }
  bool wait = !output_.empty();
  if (wait != wants_write_) {
    wants_write_ = wait;
    shim_.loop().change(fd_.get(), *this, wait);
  }
}

void Client::fail(std::uint64_t request, std::string_view message, int exit_code) {
  protocol::Frame frame(protocol::Type::failed, request);
  frame.put(protocol::Tag::message, message);
  frame.put(protocol::Tag::exit_code, static_cast<std::uint64_t>(exit_code));
  send(frame.finish());
}

}  // namespace skiff::runtime::shim
