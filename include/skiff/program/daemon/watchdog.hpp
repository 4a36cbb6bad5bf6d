// Configures the watchdog from SKIFF_WATCHDOG_SECONDS, and from systemd's WATCHDOG_USEC,
// WATCHDOG_PID and NOTIFY_SOCKET (sd_notify(3)).
#pragma once

#include <memory>
#include <string>

#include "skiff/lib/base/watchdog.hpp"

namespace skiff::daemon {

// Installs the crash handler and starts the watchdog for the calling thread's event loop. Reports
// an invalid setting on stderr and returns null.
std::unique_ptr<Watchdog> start_watchdog(const std::string& data_dir);

}  // namespace skiff::daemon
