// Asio, compiled once for the whole program. Its blocking poll is intercepted here to measure event
// loop iterations.
#include <sys/epoll.h>

#include "skiff/base/loop_turns.hpp"

namespace skiff {
namespace {

int wait_between_turns(int set, epoll_event* events, int most, int patience) {
  LoopTurns::ended();
  const int found = ::epoll_wait(set, events, most, patience);
  LoopTurns::began();
  return found;
}

}  // namespace
}  // namespace skiff

#define epoll_wait ::skiff::wait_between_turns  // NOLINT
#include <boost/asio/impl/src.hpp>
