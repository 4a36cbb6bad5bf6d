// Keeps the sockets, addresses and firewall rules of a fuzz target off the host.
#pragma once

#include <net/if.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <cstring>

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::test {

// Moves the process into a new network namespace that has only a loopback interface.
inline void enter_network_namespace() {
  SKIFF_ASSERT(::unshare(CLONE_NEWNET) == 0 || ::unshare(CLONE_NEWUSER | CLONE_NEWNET) == 0,
               "needs root or user namespaces");
  const UniqueFd socket(::socket(AF_INET, SOCK_DGRAM, 0));
  ifreq loopback{};
  std::strcpy(loopback.ifr_name, "lo");
  loopback.ifr_flags = IFF_UP;
  SKIFF_ASSERT(::ioctl(socket.get(), SIOCSIFFLAGS, &loopback) == 0, "lo is up");
}

}  // namespace skiff::test
