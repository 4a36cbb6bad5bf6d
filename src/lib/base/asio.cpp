// Asio, compiled once for the whole program. Its blocking poll is intercepted here to measure event
// loop iterations.
#include <sys/epoll.h>

#include "skiff/lib/base/loop_latency.hpp"
#include "skiff/lib/base/watchdog.hpp"

namespace skiff {
namespace {

int timed_epoll_wait(int set, epoll_event* events, int limit, int timeout) {
  LoopLatency::on_iteration_end();
  WatchedThread::on_iteration_end();
  const int found = ::epoll_wait(set, events, limit, timeout);
  WatchedThread::on_iteration_begin();
  LoopLatency::on_iteration_begin();
  return found;
}

}  // namespace
}  // namespace skiff

#define epoll_wait ::skiff::timed_epoll_wait  // NOLINT
#include <boost/asio/impl/src.hpp>
