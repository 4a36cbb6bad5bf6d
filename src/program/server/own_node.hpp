// The node that runs inside a server. It reads the API through an offline cache, so it can start
// before the API is served, or without it: docs/decisions/0131-pods-without-the-api.md.
#pragma once

#include <optional>

#include "datastore.hpp"
#include "failover_client.hpp"
#include "served_api.hpp"
#include "skiff/api/client/strand_client.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/program/agent/offline_cache.hpp"
#include "skiff/program/agent/worker.hpp"
#include "skiff/program/server/options.hpp"
#include "strand_scope.hpp"

namespace skiff::server {

// Use on the event loop. The node's components run on the strand of `node_env`.
class OwnNode {
 public:
  // All references outlive this.
  OwnNode(Env env, Env node_env, const ServerOptions& options,
          const agent::WorkerAddresses& addresses, Datastore& datastore)
      : env_(env),
        options_(options),
        addresses_(addresses),
        datastore_(datastore),
        scope_(std::move(node_env)) {}

  // Deletes the offline cache if the state that it is from has been replaced, as by a restore, a
  // reset or a new join. Call it before the datastore is opened. Blocks.
  void discard_outdated_cache() const;

  // Whether the datastore has loaded its identity and root keys. The next four need those, but not
  // its store.
  bool has_keys() const { return datastore_.encryption && !datastore_.identity.ca_pem.empty(); }

  Task<bool> has_cached_pods();
  bool has_static_pods() const;  // blocks
  // Whether the API may still be served by this process.
  enum class Api : std::uint8_t { expected, never };
  // Starts the node from the cache. A server with peers uses one of those if it is ready.
  Task<Result<void>> start_without_api(Api api);
  // Starts the node unless it runs, and connects it to the API. Call stop() before that ends.
  Task<Result<void>> start(ServedApi api, daemon::Scrubber* scrubber);

  void set_identity(const membership::Identity& identity);
  Task<void> append_warnings(cmdutil::StatusWarnings* warnings);
  // Terminates the pods if this server was `removed`, or if the host is shutting down.
  Task<void> stop_pods(bool removed);
  // Pods keep running. May be called again.
  Task<void> stop();

 private:
  bool has_cache() const;
  bool has_peers() const;
  std::unique_ptr<client::Client> local_client(const ServedApi& api, bool lists_local_copy) const;
  Task<void> connect(std::unique_ptr<client::Client> only_api);
  Task<Result<void>> make(Api api);
  Task<Result<void>> make_on_strand(agent::WorkerOptions options, joining::KubeletIdentity identity,
                                    bool pods_may_move);
  Task<Result<void>> run(Api api);
  agent::WorkerOptions worker_options() const;
  Task<Result<UniqueFd>> dial_kubelet();
  Task<void> follow_root_keys();
  template <class F>
  Task<void> on_strand(F action) {
    return call_on(scope_.env.executor, std::move(action));
  }

  Env env_;
  const ServerOptions& options_;
  const daemon::NodeOptions& node_ = options_.node;
  const agent::WorkerAddresses& addresses_;
  Datastore& datastore_;
  Mutex starting_{env_.executor};
  std::optional<Result<void>> made_, started_;
  std::unique_ptr<client::StrandClient> client_;
  FailoverClient* failover_ = nullptr;  // in client_; null unless the datastore is shared
  TaskGroup tasks_{env_.executor};
  StrandScope scope_;
  // These are used only on the strand, whose scope owns them.
  agent::OfflineCache* cache_ = nullptr;
  agent::Worker* worker_ = nullptr;
};

}  // namespace skiff::server
