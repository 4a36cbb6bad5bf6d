// How a supervisor finds the files of Docker and Podman, and runs their programs, as the shell that
// started it would.
#pragma once

#include <sys/types.h>

#include <map>
#include <string>
#include <vector>

namespace skiff::localcluster {

struct HostSession {
  uid_t uid = 0;
  // A command that runs its arguments as that user. It searches the PATH of environment().
  std::vector<std::string> launcher;
  std::map<std::string, std::string> variables;  // none is empty; has HOME

  std::string variable(const std::string& name, const std::string& fallback = "") const;
  std::vector<std::string> environment() const;  // as NAME=VALUE

  // Podman's default directories.
  std::string podman_storage() const;
  std::string podman_config() const;
  // Whether a variable names another machine's Podman, or other settings for it.
  bool selects_podman() const;
};

// The supervisor's own session. If `owner` created the cluster with sudo, that user's comes first.
// Blocks.
std::vector<HostSession> host_sessions(uid_t owner);

}  // namespace skiff::localcluster
