// Authentication and authorization for the kubelet API. The API server and administrators present a
// client certificate. Other callers are checked with the API server; for example, Prometheus uses a
// ServiceAccount token whose role allows `get` on `nodes/metrics`.
//
// Sources: kubelet-authn-authz in the Kubernetes reference; KEP-2862 (mapping of paths to
// subresources).
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/api/client/client.hpp"
#include "skiff/lib/base/shares.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

class KubeletAuth {
 public:
  // Both outlive this.
  KubeletAuth(Env env, client::Client& client, const Options& options);

  // Fails with unauthorized if authentication fails, forbidden without permission, and other codes
  // if the API server is unreachable. `request` must outlive the call.
  Task<Result<void>> check(const http::Request* request);
  // For http::Handler::authenticate(): answers from the cache only.
  http::Authentication authenticate(const http::Request& header) const;

 private:
  struct UserInfo {
    std::string name;
    std::vector<std::string> groups;
    std::string uid;
    api::Value extra;
  };
  struct CachedDecision {
    Result<void> allowed;
    TimePoint until;
  };
  Task<Result<void>> review_within_share(Task<Result<void>> reviewing, std::string client);
  Task<Result<void>> review(const http::Request* request);
  Task<Result<UserInfo>> identify(const http::Request* request);
  Task<Result<bool>> is_allowed(UserInfo user, std::string verb, std::string subresource);
  void cache_decision(std::string key, const Result<void>& allowed);

  Env env_;
  client::Client& client_;
  const Options& options_;
  Shares pending_reviews_;                           // of unknown tokens, by client address
  std::map<std::string, CachedDecision> decisions_;  // by identity and requested access
};

// Returns the `nodes` subresources, any of which authorizes a path. Pure.
std::vector<std::string> subresources_for(std::string_view path);

}  // namespace skiff::kubelet
