// The join protocol for servers, and its token.
//
// A token is "skiff10::HASH::ID.SECRET". HASH is the SHA-256 of the CA certificate, which lets the
// joining server authenticate the cluster before sending secrets: it fetches the certificate
// unverified and trusts it only if the hash matches. ID.SECRET is a kubeadm-style bootstrap token:
// an expiring Secret in kube-system, managed with kubectl.
//
//   GET  /skiff/v1/ca    -> {"ca": PEM, "time": ..., "settings": ...}  unauthenticated
//   POST /skiff/v1/join  {"token","name","id","address","time",...} -> keys and settings
#pragma once

#include <string>

#include "options/options.hpp"
#include "skiff/api/value.hpp"
#include "skiff/base/env.hpp"

namespace skiff::app {

struct JoinToken {
  std::string cluster_id;  // 64 hexadecimal digits
  std::string id;          // 6 of a-z and 0-9
  std::string secret;      // 16 of a-z and 0-9

  // bad_request: what a token looks like. The secret is in no message.
  static Result<JoinToken> parse(std::string_view text);
  std::string to_string() const;
};
JoinToken make_join_token(Random& random, std::string cluster_id);

// Whom a token lets in. A server is given the cluster's keys, so its token lets nodes in as well.
enum class Newcomer : std::uint8_t { server, agent };

// The Secret that makes `token` good until `expires`: a v1 Secret document for kube-system.
api::Value token_secret(const JoinToken& token, WallTime expires, std::string_view description,
                        Newcomer who = Newcomer::server);
// Whether `document`, the Secret found under the token's id, makes it good now. unauthorized.
Result<void> check_token(const api::Value& document, std::string_view secret, WallTime now);

// A difference of clocks that certificates and leases do not bear.
inline constexpr Duration kMaxClockSkew = 5min;
// Says how far off `mine` is, when that is too far from `theirs`: "this machine's clock is ...".
Result<void> check_clocks(WallTime mine, WallTime theirs);

// What all servers of a cluster must agree on.
api::Value cluster_settings(const ServerOptions& options);
// conflict, naming the flag: `mine` differs from `cluster`.
Result<void> check_settings(const api::Value& mine, const api::Value& cluster);

// Returns a server's public information, {"ca","time","settings"}, after verifying that its CA
// certificate has the SHA-256 `cluster_id`. Sends no secrets.
Task<Result<api::Value>> ask_authority(Env env, std::string server, std::string cluster_id);

// Asks the server at options.server to let this one in, and writes the keys it hands over to
// DATA_DIR/pki. `id` and `address` are this server's in the replicated log. Fails with one line for
// the user; nothing was written then.
Task<Result<void>> join_cluster(Env env, ServerOptions options, std::string id);

}  // namespace skiff::app
