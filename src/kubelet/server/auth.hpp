// Who may ask the node's own API. The API server and administrators show a certificate; about
// everybody else the API is asked: Prometheus, for instance, comes with the token of a service
// account whose role allows `get` on `nodes/metrics`.
//
// Sources: kubelet-authn-authz in Kubernetes' reference, KEP-2862 (which subresource stands for
// which path).
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/client/client.hpp"
#include "skiff/http/server.hpp"
#include "skiff/kubelet/kubelet.hpp"

namespace skiff::kubelet {

class NodeAccess {
 public:
  // Both outlive this.
  NodeAccess(Env env, client::Client& client, const Options& options);

  // Errors: unauthorized when nobody vouches for the client, forbidden when it lacks the right,
  // others when the API cannot be asked. `request` outlives the call.
  Task<Result<void>> check(const http::Request* request);
  // For http::Handler::authenticate(): answers from the cache only.
  http::Authentication authenticate(const http::Request& header) const;

 private:
  struct Asked {
    std::string name;
    std::vector<std::string> groups;
    std::string uid;
    api::Value extra;
  };
  struct Verdict {
    Result<void> allowed;
    TimePoint until;
  };
  Task<Result<void>> ask(const http::Request* request);
  Task<Result<Asked>> who(const http::Request* request);
  Task<Result<bool>> may(Asked who, std::string verb, std::string subresource);
  void remember(std::string key, const Result<void>& allowed);

  Env env_;
  client::Client& client_;
  const Options& options_;
  std::size_t pending_reviews_ = 0;
  std::map<std::string, Verdict> verdicts_;  // by who it is and what is wanted
};

// Pure: the subresources of `nodes` that open a path; one is enough.
std::vector<std::string> subresources_for(std::string_view path);

}  // namespace skiff::kubelet
