// The watchdog's settings, from the environment.
#pragma once

#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/watchdog.hpp"

namespace skiff::daemon {

// Reads SKIFF_WATCHDOG_SECONDS, and systemd's WATCHDOG_USEC, WATCHDOG_PID and NOTIFY_SOCKET
// (sd_notify(3)).
Result<Watchdog::Options> watchdog_options();

}  // namespace skiff::daemon
