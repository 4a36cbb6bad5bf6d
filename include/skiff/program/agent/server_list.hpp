// Server failover and clock synchronization for an agent.
//
// The server list consists of --server and the endpoints of the Service `kubernetes`, cached in
// DATA_DIR/servers. If the current server is not ready, the agent switches to one that is. If none
// is, it uses any that responds. Members that are not ready, and servers that have left the
// endpoints, are the last resort: one of them may now be the only survivor.
//
// A board without a battery boots in 1970, which would break certificate validation and the node's
// timestamps. The cluster's time is therefore used while the local clock is off by more than
// kMaxClockSkew.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "skiff/api/client/client.hpp"
#include "skiff/lib/base/offset_clock.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/program/joining/token.hpp"

namespace skiff::agent {

// Returns true if a request to a server that failed with `error` may succeed when it is repeated.
inline bool is_transient(const Error& error) {
  return error.code == Code::unavailable || error.code == Code::timeout ||
         error.code == Code::too_many_requests;
}

class ServerList {
 public:
  // `env.clock` must be `clock`, which outlives this object. `file` caches the server list.
  ServerList(Env env, OffsetClock& clock, std::vector<std::string> given, std::string file);

  const std::string& current() const noexcept { return current_; }
  const std::vector<std::string>& all() const noexcept { return all_; }
  // Also the few that have most recently left all() or are not ready.
  std::vector<std::string> all_and_former() const;

  // Waits indefinitely for a server whose CA certificate has the SHA-256 `cluster_id`, returns its
  // public information (`request_ca`) and adopts its time. Fails with unauthorized if a server
  // of another cluster responds. Failed attempts are reported to `wait`, if given.
  Task<Result<joining::ServerInfo>> handshake(std::string cluster_id,
                                              daemon::JoinWait* wait = nullptr);

  // Makes handshake() try the current server last, after that failed to serve a request.
  void demote_current();

  struct Callbacks {
    std::function<void()> server_changed;  // current() changed
    std::function<void()> list_changed;    // all() or all_and_former() changed
    std::function<void()> clock_stepped;   // the wall clock jumped
    // The current server, verified with the previous CAs, trusts other ones now (CA rotation).
    std::function<void(const std::string& ca_pem)> ca_changed;
  };
  // Runs until cancelled. `ca_pem` is the cluster CA; `client` is used to discover servers.
  Task<void> follow(std::string ca_pem, client::Client* client, Callbacks callbacks);

 private:
  Task<Result<void>> check(http::Client* http, std::string url, std::string cluster_id);
  Task<Result<void>> refresh_time_and_ca(http::Client* http, std::string url);
  Task<bool> fail_over(http::Client* http, std::string cluster_id);
  Task<void> monitor(std::string ca_pem);
  Task<bool> choose_ready(http::Client* http);
  void switch_to(const std::string& url);
  Task<void> discover_servers(client::Client* client);
  Task<void> adopt_list(client::ObjectPtr slice);
  void sync_clock(const joining::ServerInfo& server_info);
  // `others` are members that are not ready.
  void merge(const std::vector<std::string>& listed, std::vector<std::string> others);

  Env env_;
  OffsetClock& clock_;
  std::vector<std::string> given_;
  std::vector<std::string> all_;     // the given ones first
  std::vector<std::string> former_;  // no longer in `all_`, the most recent first
  std::string file_;
  std::string current_;
  std::string served_ca_pem_;  // from the latest verified response
  Callbacks callbacks_;
  Signal list_changed_;
};

}  // namespace skiff::agent
