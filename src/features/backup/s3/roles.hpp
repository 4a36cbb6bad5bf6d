// Temporary credentials from the role of the machine, the container or a web identity, found
// through the environment variables of AWS's SDKs.
#pragma once

#include <optional>
#include <string>

#include "s3/settings.hpp"
#include "skiff/lib/http/client.hpp"

namespace skiff::s3 {

// Use only on the event loop; must outlive its calls.
class Role {
 public:
  // complete() must have been called on `settings`.
  Role(Env env, const Settings& settings);

  // Reuses the credentials until shortly before they expire, and until they do if their renewal
  // fails. Fails with unavailable or timeout if a retry may help, and else with unauthorized.
  Task<Result<Credentials>> credentials();
  // Makes the next call fetch new credentials.
  void forget() noexcept { cached_.reset(); }

  struct Temporary {
    Credentials credentials;
    WallTime expiry;
  };

 private:
  Task<Result<Temporary>> fetch();
  Task<Result<Temporary>> from_web_identity();
  Task<Result<Temporary>> from_container(std::string url);
  Task<Result<Temporary>> from_instance();
  Task<Result<http::Headers>> instance_session(std::string endpoint);
  Task<Result<std::string>> read_token(const char* variable);

  Env env_;
  Environment environment_;
  std::string region_;
  http::Client client_;
  std::optional<Temporary> cached_;
};

// The URL of the container's credentials, or nullopt if the environment names none. As in the SDKs,
// plain HTTP is refused except on the loopback interface and for the agents of ECS and EKS.
Result<std::optional<std::string>> container_credentials_url(const Environment& environment);

}  // namespace skiff::s3
