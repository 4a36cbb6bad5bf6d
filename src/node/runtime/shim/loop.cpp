// The shim's epoll loop.
#include <sys/epoll.h>

#include <algorithm>
#include <ctime>

#include "shim/shim.hpp"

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

void Loop::watch(int fd, Watcher& watcher, std::uint32_t events) {
  epoll_event event{events, {.ptr = &watcher}};
  ::epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, fd, &event);
}

void Loop::change(int fd, Watcher& watcher, std::uint32_t events) {
  epoll_event event{events, {.ptr = &watcher}};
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
  static char buffer[16384];
  const auto handle = [this](std::string_view, const protocol::Message& m,
                             std::vector<UniqueFd> descriptors) {
    if (!dead_) shim_.handle(*this, m, std::move(descriptors));
  };
  if (wants_write_) flush();
  if (!dead_ && !connection_.receive(fd_.get(), buffer, handle)) dead_ = true;
}

void Client::send(std::string frame, std::vector<UniqueFd> descriptors) {
  if (dead_) return;
  connection_.queue(std::move(frame), std::move(descriptors));
  dead_ = connection_.queued() > max_queued;
  flush();
}

void Client::flush() {
  dead_ = dead_ || !connection_.flush(fd_.get());
  const bool wait = connection_.queued() > 0;
  if (std::exchange(wants_write_, wait) == wait) return;
  shim_.loop().change(fd_.get(), *this, wait ? EPOLLIN | EPOLLOUT : EPOLLIN);
}

void Client::fail(std::uint64_t request, std::string_view message, int exit_code) {
  protocol::Frame frame(protocol::Type::failed, request);
  frame.put(protocol::Tag::message, message);
  frame.put(protocol::Tag::exit_code, static_cast<std::uint64_t>(exit_code));
  send(frame.finish());
}

}  // namespace skiff::runtime::shim
