// Pre-shared tokens: secrets for joining that are chosen before the cluster exists.
//
// Such a secret cannot contain the CA's hash, so the server proves that it knows the secret
// instead:
//
//   key    = PBKDF2(secret, a random salt)
//   proof  = HMAC(key, "proof for ROLE " + the SHA-256 of the CA certificate)
//   token  = an ordinary join token (token.hpp) whose SECRET comes from HMAC(key, "token for ROLE")
//
//   GET /skiff/v1/token-proofs -> TokenProofs, unauthenticated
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

#include <optional>
#include <string>
#include "skiff/api/record.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/program/joining/token.hpp"

namespace skiff::joining {

inline constexpr const char* kTokenProofsPath = "/skiff/v1/token-proofs";

struct SharedToken {
  std::string secret;
  std::string cluster_id;  // "": any CA for which the server proves that it knows the secret
};
// Accepts both forms. Returns nullopt for anything else, such as an ordinary join token.
std::optional<SharedToken> parse_shared_token(std::string_view text);
// Returns the form of `secret` that accepts only the CA with the SHA-256 `cluster_id`.
std::string pin_shared_token(const std::string& secret, const std::string& cluster_id);

// The bootstrap token's ID, which has six characters.
std::string shared_token_id(JoinRole role);
JoinRole other_role(JoinRole role);

struct TokenProof {
  std::string salt, proof;

  void json_fields(api::JsonFields& f) {
    f("salt", salt);
    f("proof", proof);
  }
};

struct TokenProofs {
  std::string ca;  // PEM
  std::optional<TokenProof> server, agent;

  std::optional<TokenProof>& of(JoinRole role) { return role == JoinRole::server ? server : agent; }
  void json_fields(api::JsonFields& f) {
    f("ca", ca);
    f("server", server);
    f("agents", agent);
  }
};

// Computes `key` above, on a thread that a cancellation does not wait for.
Task<Result<std::string>> derive_cluster_key(Env env, std::string secret, std::string salt);

struct DerivedToken {
  JoinToken token;
  std::string proof;
};
DerivedToken derive_token(const std::string& key, const std::string& cluster_id, JoinRole role);

// Returns `token` unchanged unless it is pre-shared, in either form. Otherwise waits until one of
// `servers` responds, because the machines of a fleet boot in any order, and returns the join token
// derived for its cluster. Fails with unauthorized if the server does not prove that it knows the
// token. Failed attempts are reported to `wait`.
Task<Result<std::string>> resolve_join_token(Env env, std::vector<std::string> servers,
                                             std::string token, JoinRole role,
                                             daemon::JoinWait* wait);

}  // namespace skiff::joining
