#include "cluster_options.hpp"

#include "skiff/lib/base/text.hpp"
#include "skiff/program/daemon/tokens.hpp"

namespace skiff::daemon {
namespace {

Result<void> parse_election_timeout(ServerOptions& o) {
  const std::string_view text = o.raft_election_timeout;
  if (text.empty()) return {};
  if (o.datastore != "sqlite") {
    return bad_request("--raft-election-timeout has no effect with --datastore " + o.datastore);
  }
  Result<Duration> timeout = parse_duration_flag(text);
  if (text.ends_with("ms")) {
    const int ms = parse_integer<int>(text.substr(0, text.size() - 2)).value_or(0);
    timeout = Duration(std::chrono::milliseconds(ms));
  }
  if (!timeout || *timeout < 100ms || *timeout > 1min) {
    return bad_request("--raft-election-timeout " + o.raft_election_timeout +
                       ": expected a duration from 100ms to 60s, such as 1500ms or 5s");
  }
  o.raft_election_duration = *timeout;
  return {};
}

}  // namespace

Result<void> complete_cluster_options(ServerOptions& o) {
  if (o.cluster_init && !o.server.empty()) {
    return bad_request("--cluster-init and --server are mutually exclusive");
  }
  if (!o.agent_token.empty() && (!is_shared_token(o.agent_token) || o.agent_token == o.token)) {
    return bad_request(
        "--agent-token must have at least 16 characters and differ from --token; generate one with "
        "openssl rand -hex 16");
  }
  const bool high_availability = o.cluster_init || o.cluster_reset || !o.server.empty();
  if (o.external_datastore() && (o.cluster_init || o.cluster_reset)) {
    return bad_request(
        "--cluster-init and --cluster-reset cannot be used with etcd: servers that share an etcd "
        "already form a cluster");
  }
  if (high_availability && !o.external_datastore() && o.datastore != "sqlite") {
    return bad_request("high availability requires a persistent datastore; remove --datastore " +
                       o.datastore);
  }
  if (!o.server.empty() && !o.server.starts_with("https://")) {
    return bad_request("--server " + o.server + ": expected https://HOST:PORT");
  }
  return parse_election_timeout(o);
}

}  // namespace skiff::daemon
