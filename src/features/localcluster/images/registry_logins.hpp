// The user's logins of Docker and Podman, for the pulls of a local cluster. They are read for each
// pull, so none is stored in the cluster, and a login or logout takes effect at once.
#pragma once

#include <vector>

#include "images/host_session.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/node/runtime/image_host.hpp"

namespace skiff::localcluster {

class RegistryLogins {
 public:
  RegistryLogins(Env env, std::vector<HostSession> sessions);

  // Logs the files and credential helpers that fail, and goes on without them.
  Task<runtime::HostLogins> find(runtime::ImageReference image);

 private:
  std::vector<HostSession> sessions_;
  IsolatedCalls helpers_;
};

}  // namespace skiff::localcluster
