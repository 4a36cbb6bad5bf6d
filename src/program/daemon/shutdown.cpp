#include "skiff/program/daemon/shutdown.hpp"

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/log_queue.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::daemon {

bool host_shutting_down() {
  if (cmdutil::path_exists(kShutdownMarker)) return true;
  // OpenRC enters this runlevel, also for a reboot, before it stops the services.
  if (files::read_or_empty("/run/openrc/softlevel").starts_with("shutdown")) return true;
  // systemd is slow while it stops all units. It allows 90 s for this and the pods' termination.
  const auto state = sys::run_program({.argv = {"systemctl", "is-system-running"}, .timeout = 45s});
  if (!state && state.error().code != Code::not_found) {
    log::warn("process", "failed to check for a host shutdown", {{"error", state.error()}});
  }
  return state && state->output.starts_with("stopping");
}

void exit_if_stuck(asio::steady_timer* timer, std::function<std::string()> waits_for) {
  timer->expires_after(60s);  // as upstream's, and within the 90 s that systemd waits
  timer->async_wait([waits_for](boost::system::error_code ec) {
    if (ec) return;
    log::error("process", "graceful shutdown timed out, exiting now; no acknowledged write is lost",
               {{"waiting_for", waits_for()}});
    log::flush();
    std::_Exit(1);
  });
}

}  // namespace skiff::daemon
