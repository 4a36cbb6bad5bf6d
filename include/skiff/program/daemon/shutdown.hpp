// The shutdown of a server or agent: its cause and its time limit.
#pragma once

#include <functional>
#include <string>

#include "skiff/lib/base/task.hpp"

namespace skiff::daemon {

// The init process of a local cluster's node creates this file before it stops the node.
inline constexpr const char* kShutdownMarker = "/run/skiff-shutdown";
// Whether the whole machine is being shut down, according to systemd, OpenRC or kShutdownMarker.
// Blocking.
bool host_shutting_down();

// A shutdown watchdog: logs the step that `waits_for` names and exits after 60 s, unless
// `timer` is cancelled. This is safe: acknowledged writes are on disk and pods keep running.
void exit_if_stuck(asio::steady_timer* timer, std::function<std::string()> waits_for);

}  // namespace skiff::daemon
