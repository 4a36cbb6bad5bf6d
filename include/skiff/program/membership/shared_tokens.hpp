// The cluster's side of joining/shared_token.hpp: stores pre-shared tokens and serves their proofs.
#pragma once

#include <string>
#include <string_view>

#include "skiff/api/client/client.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/program/cmdutil/cluster_status.hpp"
#include "skiff/program/joining/token.hpp"
#include "skiff/program/membership/options.hpp"

namespace skiff::registry {
class Registry;
}

namespace skiff::membership {

// Followed by the role, this names a ConfigMap in kube-system. It records that the role has had a
// secret, so that a flag does not bring back one that was revoked by deleting its Secret.
inline constexpr std::string_view kSharedTokenRecordPrefix = "skiff-join-secret-";

// Makes `secret` the only pre-shared token for `role`, in one write. Fails with bad_request if it
// is too short or is the other role's. Also fails if another command changes the token meanwhile.
Task<Result<void>> rotate_shared_token(Env env, client::Client* client, joining::JoinRole role,
                                       std::string secret);

class SharedTokens final : public http::Handler {
 public:
  // `options` and `registry` outlive this.
  SharedTokens(Env env, std::string server_name, const JoinOptions& options,
               registry::Registry& registry, std::string ca_pem, std::string cluster_id);

  // Stores --token and --agent-token if their role has never had a secret, retrying until it
  // succeeds. Then logs the warnings.
  Task<void> initialize();
  // Appends a warning for each of these flags that is not in effect.
  void append_warnings(cmdutil::StatusWarnings& warnings) const;
  Task<void> handle(http::Request request, http::Exchange& exchange) override;

 private:
  Task<Result<void>> store_first_token(joining::JoinRole role);

  Env env_;
  std::string server_name_;
  const JoinOptions& options_;
  registry::Registry& registry_;
  std::string ca_pem_;
  std::string cluster_id_;
  bool initialized_ = false;
};

}  // namespace skiff::membership
