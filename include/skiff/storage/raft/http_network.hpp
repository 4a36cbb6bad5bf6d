// The Raft transport over the servers' HTTPS ports. Batches of binary frames are POSTed to
// /skiff/raft/v1 on a persistent connection, one request per peer at a time; frames queued
// meanwhile form the next batch. Uses mutual TLS with the cluster CA.
#pragma once

#include <memory>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/server.hpp"
#include "skiff/storage/raft/raft.hpp"

namespace skiff::raft {

inline constexpr std::string_view kRaftPath = "/skiff/raft/v1";
inline constexpr std::string_view kPeerOrganization = "skiff:servers";

// Fails with forbidden unless the request has a valid client certificate of that organization.
Result<void> check_peer(const http::Request& request, std::string_view organization, WallTime now);

struct HttpNetworkOptions {
  // The cluster CA, and this server's certificate and key.
  http::TlsClientOptions tls;
  // A peer's client certificate must carry this organization.
  std::string organization{kPeerOrganization};
  std::size_t max_queue_bytes = 64U << 20U;    // per peer; send() returns false when full
  std::size_t max_post_bytes = 1U << 20U;      // larger frames are split
  std::size_t max_frame_bytes = 16U << 20U;    // larger ones are refused at both ends
  Duration timeout = std::chrono::seconds(5);  // of one POST
};

class HttpNetwork : public Network {
 public:
  // Returns the handler for paths below kRaftPath. It responds with a one-sentence error to other
  // paths (404), unauthorized peers (403) and malformed input (400), and logs these at most once
  // per peer every ten seconds.
  virtual http::Handler& handler() = 0;
  // Renewed certificates, for connections made from now on.
  virtual Result<void> set_tls(http::TlsClientOptions tls) = 0;
  // Cancels requests in progress. Call before destruction.
  virtual Task<void> stop() = 0;
};

std::unique_ptr<HttpNetwork> make_http_network(Env env, HttpNetworkOptions options);

}  // namespace skiff::raft
