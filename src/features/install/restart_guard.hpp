// Keeps the service from staying stopped if `skiff install` is killed.
#pragma once

#include <sys/types.h>

#include "service_manager.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::install {

// From the first stop() until this is destroyed, a shell in another session waits for the end of
// this process, and then starts the service. That start rolls back a pending upgrade.
class RestartGuard {
 public:
  // `service` outlives this.
  explicit RestartGuard(ServiceManager& service) : service_(service) {}
  ~RestartGuard();
  RestartGuard(const RestartGuard&) = delete;
  RestartGuard& operator=(const RestartGuard&) = delete;

  // Stops the service. Blocks.
  Result<void> stop();

 private:
  Result<void> start_shell();

  ServiceManager& service_;
  pid_t shell_ = -1;
  UniqueFd alive_;  // the shell reads the other end of this pipe
};

}  // namespace skiff::install
