// Pre-shared tokens: secrets for joining that are chosen before the cluster exists.
//
// Such a secret cannot contain the CA's hash, so the server proves that it knows the secret
// instead:
//
//   key    = PBKDF2(secret, a random salt)
//   proof  = HMAC(key, "proof for ROLE " + the SHA-256 of the CA certificate)
//   token  = an ordinary join token (join.hpp) whose SECRET comes from HMAC(key, "token for ROLE")
//
//   GET /skiff/v1/token-proofs -> {"ca": PEM, ROLE: {"salt", "proof"}}  unauthenticated
//
// A joining machine computes the proof for the CA that it was shown and sends nothing unless it
// matches, so an on-path attacker cannot substitute a CA. The proofs allow offline guessing, which
// the minimum length and the slow derivation make expensive.
//
// The cluster's secret for a role is the one in the bootstrap token Secret of its derived token.
// A flag only supplies the first one.
//
// Everyone who knows the secret can compute a proof for a CA of their own. A joining machine is
// safe from that with the form "skiff10::HASH::shared:SECRET", which accepts only the CA with that
// hash.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/client/client.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/program/membership/join.hpp"

namespace skiff::registry {
class Registry;
}

namespace skiff::membership {

// Returns the form of `secret` that accepts only the CA with the SHA-256 `cluster_id`.
std::string pin_shared_token(const std::string& secret, const std::string& cluster_id);

// Returns `token` unchanged unless it is pre-shared, in either form. Otherwise waits until one of
// `servers` responds, because the machines of a fleet boot in any order, and returns the join token
// derived for its cluster. Fails with unauthorized if the server does not prove that it knows the
// token. Failed attempts are reported to `wait`.
Task<Result<std::string>> resolve_join_token(Env env, std::vector<std::string> servers,
                                             std::string token, JoinRole role,
                                             daemon::JoinWait* wait);

// Followed by the role, this names a ConfigMap in kube-system. It records that the role has had a
// secret, so that a flag does not bring back one that was revoked by deleting its Secret.
inline constexpr std::string_view kSharedTokenRecordPrefix = "skiff-join-secret-";

// Makes `secret` the only pre-shared token for `role`, in one write. Fails with bad_request if it
// is too short or is the other role's. Also fails if another command changes the token meanwhile.
Task<Result<void>> rotate_shared_token(Env env, client::Client* client, JoinRole role,
                                       std::string secret);

class SharedTokens final : public http::Handler {
 public:
  static constexpr const char* kPath = "/skiff/v1/token-proofs";

  // `options` and `registry` outlive this.
  SharedTokens(Env env, const daemon::ServerOptions& options, registry::Registry& registry,
               std::string ca_pem, std::string cluster_id);

  // Stores --token and --agent-token if their role has never had a secret, retrying until it
  // succeeds. Then logs the warnings.
  Task<void> initialize();
  // Appends {"what", "advice"} for each of these flags that is not in effect.
  void append_warnings(api::Value& warnings) const;
  Task<void> handle(http::Request request, http::Exchange& exchange) override;

 private:
  Task<Result<void>> store_first_token(JoinRole role);

  Env env_;
  const daemon::ServerOptions& options_;
  registry::Registry& registry_;
  std::string ca_pem_;
  std::string cluster_id_;
  bool initialized_ = false;
};

}  // namespace skiff::membership
