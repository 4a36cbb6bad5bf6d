// An external etcd (3.4 or later) as the store's log, through etcd's JSON gateway. Any number of
// skiff servers may share one etcd cluster. docs/internals/etcd.md describes the keys and their
// format, docs/guides/external-etcd.md covers operation.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/http/tls.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::etcd {

struct EtcdOptions {
  std::vector<std::string> endpoints;  // "https://10.0.0.5:2379"; extras are for failover
  std::string prefix = "/skiff";       // key prefix, unique per cluster
  // The cluster ID. The first server stores it under the prefix, and replay() fails if a different
  // one is stored. Empty skips the check.
  std::string cluster;
  http::TlsClientOptions tls;  // CA, client certificate and key as PEM text
  std::string user;            // both empty: no password authentication
  std::string password;
  Duration connect_timeout = 3s;
  Duration request_timeout = 10s;  // includes retries; health checks get half
  Duration health_interval = 5s;   // idle time after which a watch is checked
  Duration backoff = 100ms;        // initial reconnect delay; doubles up to 5 s
  std::size_t connections = 16;    // maximum concurrent writes
  // Superseded versions older than this are compacted away, by one of the servers. 0: only when
  // compact() asks; then etcd's own --auto-compaction settings should be used.
  Duration history = 1h;
  Duration lease = 10s;                               // TTL of the leader election lease
  std::shared_ptr<const store::Encryptor> encryptor;  // null: no encryption at rest
};

// Opens a shared log, without connecting yet. Fails with bad_request on invalid options. replay()
// connects first and reports failure in a one-line message for the user. leader_role() is
// `follower` while etcd is reachable and `none` otherwise.
//
// Every Op, volatile or not, becomes one etcd transaction, and Item::modified is etcd's revision.
// Ops forwarded together may be reordered unless they have the same key. A write is retried only if
// it cannot be applied twice.
Result<std::unique_ptr<store::Log>> open_etcd_log(Env env, EtcdOptions options);

// Returns the EtcdOptions::cluster stored under the prefix, or "" if there is none.
Task<Result<std::string>> read_cluster_id(Env env, EtcdOptions options);

// A leader election candidate, visible to other servers until its lease expires.
struct Candidate {
  std::string name;
  std::string metadata;
  bool is_leader = false;
};

// Leader election among servers that share an etcd, to choose which runs the controllers and the
// scheduler; no server's `LeaderRole` is `leader`. The leader holds a key attached to an etcd
// lease.
class Election {
 public:
  virtual ~Election() = default;
  // Returns when this server is the leader, waiting indefinitely, also through etcd outages. Fails
  // only if etcd rejects this server's credentials or permissions.
  virtual Task<Result<void>> campaign() = 0;
  // Returns false as soon as the lease may have expired by the local monotonic clock, which is
  // before another server can become leader. Cheap.
  virtual bool is_leader() const = 0;
  // The fencing token of the last campaign that this server won, for store::Op::election_term: the
  // revision of the leader's key.
  virtual store::Revision term() const = 0;
  // Resolves when is_leader() has become false.
  virtual Task<void> lost() = 0;
  // Name of the newest leader that campaign() saw; "" when none.
  virtual std::string leader() const = 0;
  // Returns all candidates, including the leader, by name. A dead server is listed until its lease
  // expires. Fails with unavailable while etcd is unreachable.
  virtual Task<Result<std::vector<Candidate>>> candidates() = 0;
  // Resigns leadership, if held, so that another server need not wait, and joins the background
  // tasks. Must complete before destruction. Only candidates() may be called afterwards.
  virtual Task<void> close() = 0;
};

// `candidate` is this server's unique, human-readable name. `metadata` is opaque data published to
// the other servers.
Result<std::unique_ptr<Election>> open_election(Env env, EtcdOptions options, std::string candidate,
                                                std::string metadata = "");

// Validates the options. Errors are user-facing.
Result<void> check_options(const EtcdOptions& options);

}  // namespace skiff::etcd
