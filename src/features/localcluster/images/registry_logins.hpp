// The user's logins of Docker and Podman, for the nodes of a local cluster. A node asks for them
// before each pull, so none is stored in the cluster, and a login or logout takes effect at once.
// Credential helpers run here, outside the namespaces, where the user's keyring is.
#pragma once

#include <string>
#include <vector>

#include "images/host_session.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::localcluster {

// On the registry's port: GET with ?image=NAME and a bearer token. The response is in the format of
// Docker's config.json, once for each login: [{"auths": {NAME: {"username": ...}}}, ...].
inline constexpr const char* kLoginsPath = "/logins";

class RegistryLogins {
 public:
  RegistryLogins(Env env, bool enabled, std::vector<HostSession> sessions);

  // For the nodes. Pods on the host network can connect too, but do not have it.
  const std::string& token() const noexcept { return token_; }
  Result<void> authorize(const http::Request& request) const;  // checks that token
  Task<Result<http::Response>> respond(const http::Request* request);

 private:
  bool enabled_;
  std::vector<HostSession> sessions_;
  std::string token_;
  IsolatedCalls helpers_;
};

}  // namespace skiff::localcluster
