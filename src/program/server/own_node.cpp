#include "own_node.hpp"

#include "aggregated_client.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/lib/linux/host_changes.hpp"
#include "skiff/program/agent/options.hpp"
#include "skiff/program/cmdutil/kubeconfig_file.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/zpages.hpp"
#include "skiff/storage/store/watches.hpp"
#include "unavailable_client.hpp"

namespace skiff::server {
namespace {

// Long enough for an election, and to find a server that is ready.
constexpr Duration kApiPatience = 10s;

}  // namespace

bool OwnNode::has_cache() const {
  return options_.runs_pods_without_api && !node_.disabled("kubelet") &&
         (datastore_.has_database() || options_.membership.uses_etcd());
}

bool OwnNode::has_peers() const {
  return datastore_.membership->shared() && !membership::is_only_member(node_.data_dir);
}

void OwnNode::discard_outdated_cache() const {
  const auto record = daemon::NodeRecord::read(node_.data_dir);
  const bool is_new =
      datastore_.has_database() ? record.datastore.empty() : record.node_name.empty();
  if (is_new || !has_cache() || options_.membership.cluster_reset ||
      membership::PendingRestore::exists(node_.data_dir))
    agent::OfflineCache::discard(node_.data_dir);
}

bool OwnNode::has_static_pods() const {
  return options_.runs_pods_without_api && !node_.disabled("kubelet") &&
         !files::list_or_empty(options_.worker.kubelet.static_pods).empty();
}

Task<bool> OwnNode::has_cached_pods() {
  if (!has_cache()) co_return false;
  const auto lock = co_await starting_.lock();
  co_await connect(nullptr);
  bool found = false;
  co_await on_strand([&] { found = cache_->has_pods(); });
  co_return found;
}

std::unique_ptr<client::Client> OwnNode::local_client(const ServedApi& api,
                                                      bool lists_local_copy) const {
  const registry::DirectClient::Options options{.lists_without_quorum = lists_local_copy};
  return std::make_unique<AggregatedClient>(api.context.registry, api.server,
                                            registry::node_user(node_.node_name), options);
}

// Makes the client and opens the cache, once. `only_api` is for a datastore that is not shared; it
// is null if that cannot be opened.
Task<void> OwnNode::connect(std::unique_ptr<client::Client> only_api) {
  if (client_) co_return;
  std::unique_ptr<client::Client> inner = std::move(only_api);
  if (datastore_.membership->shared()) {
    auto failover = std::make_unique<FailoverClient>(env_, node_.own_url(), datastore_.identity);
    failover_ = failover.get();
    inner = std::move(failover);
  }
  if (!inner) inner = std::make_unique<UnavailableClient>();
  client_ = std::make_unique<client::StrandClient>(env_.executor, std::move(inner));
  if (!has_cache()) co_return;
  const agent::OfflineCache::Options options{node_.data_dir, node_.node_name,
                                             agent::CachedPods::long_running};
  const daemon::RootKeyring keys = *datastore_.encryption;
  std::vector<std::string> servers;
  co_await on_strand([&] {
    cache_ = &scope_.exits.make<agent::OfflineCache>(scope_.env, *client_, keys, options);
    scope_.exits.defer([this] { cache_ = nullptr; });
    scope_.exits.defer_task("the offline cache", [this] { return cache_->flush(); });
    servers = cache_->servers();
  });
  if (failover_ != nullptr) failover_->set_last_known_servers(std::move(servers));
}

agent::WorkerOptions OwnNode::worker_options() const {
  agent::WorkerOptions out = options_.worker;
  out.kubelet.has_offline_cache = has_cache();
  out.kubelet.zpages =
      std::make_shared<daemon::ZPages>(env_.clock, daemon::ZPages::Component::kubelet, [this] {
        agent::AgentOptions defaults;
        const cmdutil::Flags of_agents = daemon::flags_of(defaults);
        auto values = flag_values(options_);
        std::erase_if(values, [&](const auto& flag) { return !of_agents.has(flag.name); });
        return values;
      });
  return out;
}

Task<Result<void>> OwnNode::make(Api api) {
  if (made_) co_return *made_;
  made_ = Error{Code::canceled, "the node's start was interrupted"};
  agent::WorkerOptions options = worker_options();
  options.static_pods_only = api == Api::never && !has_peers();
  made_ = co_await run_on(scope_.env.executor, [&, identity = datastore_.identity.for_kubelet(),
                                                pods_may_move = has_peers()] {
    return make_on_strand(std::move(options), identity, pods_may_move);
  });
  // Worker::make() begins the record.
  if (*made_ && options_.write_kubeconfig == cmdutil::kHardenedKubeconfig)
    sys::record_host_change({sys::HostChange::Kind::file, options_.write_kubeconfig});
  co_return *made_;
}

Task<Result<void>> OwnNode::make_on_strand(agent::WorkerOptions options,
                                           joining::KubeletIdentity identity, bool pods_may_move) {
  if (cache_ != nullptr && cache_->lists_pods()) options.static_pods_only = false;
  daemon::ExitStack& exits = scope_.exits;
  client::Client& client = cache_ != nullptr ? cache_->client() : *client_;
  worker_ =
      &exits.make<agent::Worker>(scope_.env, exits, node_, std::move(options), addresses_, client);
  exits.defer([this] { worker_ = nullptr; });  // status requests continue
  SKIFF_CO_CHECK(co_await worker_->make(identity));
  if (cache_ == nullptr) co_return Result<void>();
  worker_->problems().add_source([this] { return cache_->problem(); });
  const std::set<std::string> running = worker_->running_pods();
  cache_->require_pods(running);
  if (pods_may_move) co_await cache_->forget_exclusive(running);
  co_return Result<void>();
}

Task<Result<void>> OwnNode::run(Api api) {
  if (started_) co_return *started_;
  started_ = Error{Code::canceled, "the node's start was interrupted"};
  if (failover_ != nullptr) {
    supervise(env_, "node-failover", tasks_,
              [this](TaskGroup& group) { group.spawn("node failover", failover_->run()); });
  }
  const Duration patience = api == Api::expected || has_peers() ? kApiPatience : Duration();
  started_ = co_await run_on(scope_.env.executor, [this, patience] {
    if (cache_ != nullptr) cache_->start(scope_.tasks, patience);
    return worker_->start(scope_.tasks);
  });
  co_return *started_;
}

Task<Result<void>> OwnNode::start_without_api(Api api) {
  const auto lock = co_await starting_.lock();
  co_await connect(nullptr);
  SKIFF_CO_CHECK(co_await make(api));
  co_return co_await run(api);
}

Task<Result<void>> OwnNode::start(ServedApi api, daemon::Scrubber* scrubber) {
  const auto lock = co_await starting_.lock();
  co_await connect(datastore_.membership->shared() ? nullptr : local_client(api, true));
  SKIFF_CO_CHECK(co_await make(Api::expected));
  bool has_kubelet = false, lists_pods = false;
  co_await on_strand([&] {
    has_kubelet = worker_->running_kubelet() != nullptr;
    lists_pods = cache_ != nullptr && cache_->lists_pods();
  });
  // After a power cut, the local copy can be older than the cache, and have pods that were deleted.
  if (failover_ != nullptr)
    failover_->attach(local_client(api, !lists_pods), api.context.registry, api.server);
  worker_->add_scrubbed_files(*scrubber);
  if (has_cache()) {
    scrubber->add(cache_->scrubbed_files());
    supervise(env_, "offline-cache-keys", tasks_,
              [this](TaskGroup& group) { group.spawn("root keys", follow_root_keys()); });
  }
  if (has_kubelet) {
    api.server.set_own_kubelet(
        [this] { return run_on(scope_.env.executor, [this] { return dial_kubelet(); }); });
  }
  co_return co_await run(Api::expected);
}

// Once a rotation has ended, the user may remove the old root key.
Task<void> OwnNode::follow_root_keys() {
  for (store::KeyWatch watch(*env_.clock, *datastore_.store, std::string(store::kDataKeysKey));;) {
    co_await on_strand([this] { cache_->reencrypt(); });
    co_await watch.changed();
  }
}

Task<Result<UniqueFd>> OwnNode::dial_kubelet() {
  auto* const own = worker_ != nullptr ? worker_->running_kubelet() : nullptr;
  if (own == nullptr) co_return unavailable("the kubelet is not running");
  co_return own->connect_in_process();
}

void OwnNode::set_identity(const membership::Identity& identity) {
  const Result<void> set =
      failover_ != nullptr ? failover_->set_identity(identity) : Result<void>();
  if (!set) {
    log::error("server", "failed to load the renewed certificate",
               {{"component", "the node's failover"}, {"error", set.error()}});
  }
  asio::post(scope_.env.executor, [this, for_kubelet = identity.for_kubelet()] {
    if (worker_ != nullptr) worker_->set_identity(for_kubelet);
  });
}

Task<void> OwnNode::append_warnings(cmdutil::StatusWarnings* warnings) {
  return on_strand([this, warnings] {
    if (worker_ != nullptr) worker_->problems().append_unpublished(*warnings);
  });
}

Task<void> OwnNode::stop_pods(bool removed) {
  const auto stop = [](OwnNode* node, bool all) -> Task<void> {
    agent::Worker* const worker = node->worker_;
    if (worker != nullptr && all) co_await worker->kill_pods();
    if (worker != nullptr && !all) co_await worker->kill_pods_on_host_shutdown();
  };
  co_await run_on(scope_.env.executor, stop(this, removed));
}

Task<void> OwnNode::stop() {
  co_await tasks_.cancel_and_join();
  co_await scope_.stop();
  failover_ = nullptr;
  client_.reset();
}

}  // namespace skiff::server
