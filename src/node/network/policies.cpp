// Enforces NetworkPolicies with nftables.
#include "skiff/node/network/policies.hpp"

#include "policy_table.hpp"
#include "skiff/api/client/typed_informer.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/linux/nft_drift.hpp"
#include "skiff/node/network/network.hpp"

namespace skiff::network {

using api::NamespacedName;
using api::Ptr;
using api::corev1::Namespace;
using api::corev1::Node;
using api::corev1::Pod;
using api::networkingv1::NetworkPolicy;
using client::TypedInformer;

namespace {

constexpr Duration kInitialRetry = 1s, kMaxRetry = 1min, kPolicySyncTimeout = 10s;
// A sync can take time in proportion to the policies, so changes are collected for a similar time.
constexpr Duration kPausePerPolicy = 50us, kMaxPause = 1s;

// Includes the UID, because a deleted pod can still run beside its successor. A mirror pod has the
// key of its static pod.
NamespacedName local_key(Pod pod) {
  const auto& mirrored = pod.annotations()["kubernetes.io/config.mirror"];
  return {pod.ns(), pod.name() + "/local/" + (mirrored.empty() ? pod.uid() : mirrored)};
}

std::vector<PolicyTable> tables_for(const netlink::Ranges& cluster) {
  std::vector<PolicyTable> tables;
  if (cluster.empty() || cluster.of(false) != nullptr) tables.emplace_back(false);
  if (cluster.of(true) != nullptr) tables.emplace_back(true);
  return tables;
}

}  // namespace

struct PolicyController::State {
  State(Env e, client::InformerFactory& f, PolicyOptions o)
      : env(e),
        factory(f),
        options(std::move(o)),
        policies(f),
        local_pods(f, api::select_by_node(options.node_name)),
        tables(tables_for(options.cluster_cidr)),
        rules(e, "network", "NetworkPolicy rules"),
        changed(e.executor),
        applied(e.executor) {}

  Env env;
  client::InformerFactory& factory;
  PolicyOptions options;
  TypedInformer<NetworkPolicy> policies;
  TypedInformer<Pod> local_pods;
  TaskGroup* group = nullptr;
  std::vector<PolicyTable> tables;  // one per IP family
  nft::OwnedTables rules;
  // Addresses of local pods, by local_key(). These are always current, unlike the pod status.
  std::map<NamespacedName, std::vector<IpAddress>> addresses;
  bool active = false;                            // a policy has existed, so the table is needed
  std::vector<client::Informer*> late_informers;  // namespaces and nodes
  // Ends with the last policy, as does the node's permission to read the pods of other nodes.
  std::optional<client::Informer> all_pods;
  bool dirty = true, rebuild = true;
  std::uint64_t generation = 1, applied_generation = 0;  // of all changes, and those in the kernel
  std::uint64_t awaited_generation = 0;                  // by the latest pod that starts
  Signal changed, applied;
  std::string failure;

  bool has_policies() const { return tables.front().policies() > 0; }

  void mark_dirty() {
    dirty = true;
    ++generation;
    changed.notify_all();
  }

  // A pod's status may still show an address that was reassigned to another pod.
  bool is_used_by_another_pod(const NamespacedName& key, const IpAddress& address) const {
    return std::ranges::any_of(addresses, [&](const auto& a) {
      return a.first != key && std::ranges::find(a.second, address) != a.second.end();
    });
  }

  void update_local(const NamespacedName& key, const Ptr<Pod>& pod) {
    const auto given = addresses.find(key);
    for (PolicyTable& table : tables) {
      std::optional<PolicyPod> entry;
      if (pod && given != addresses.end()) {
        entry = policy_pod(*pod, table.ip().v6, given->second);
      } else if (pod) {
        entry = policy_pod(*pod, table.ip().v6);
        if (entry && is_used_by_another_pod(key, entry->address)) entry.reset();
      }
      table.set_pod(key, std::move(entry), true);
    }
    mark_dirty();
  }

  // Either pod watch can lag behind the other, so they must not share keys in the tables.
  void update_remote(const Ptr<Pod>& before, const Ptr<Pod>& now) {
    const auto is_remote = [this](const Ptr<Pod>& pod) {
      return pod && pod->spec().node_name() != options.node_name;
    };
    if (!is_remote(before) && !is_remote(now)) return;
    NamespacedName key = (now ? now : before)->key();
    key.name += "/remote";
    for (PolicyTable& table : tables) {
      table.set_pod(key, is_remote(now) ? policy_pod(*now, table.ip().v6) : std::nullopt, false);
    }
    mark_dirty();
  }

  void set_virtual_pod(const NamespacedName& key, const IpAddress& address, PolicyPod pod) {
    for (PolicyTable& table : tables) {
      if (table.ip().v6 == address.v6) return table.set_pod(key, std::move(pod), false);
    }
  }

  void add_handlers() {
    policies.add_handler([this](const Ptr<NetworkPolicy>& before, const Ptr<NetworkPolicy>& now) {
      for (PolicyTable& table : tables) {
        table.set_policy((now ? now : before)->key(), *now);
      }
      if (all_pods && !has_policies()) forget_remote_pods();
      mark_dirty();
    });
    local_pods.add_handler([this](const Ptr<Pod>& before, const Ptr<Pod>& now) {
      // A pod outlives its object after a forced deletion, and a static pod its mirror pod.
      const bool gone = before && (!now || local_key(*before) != local_key(*now));
      if (gone && !addresses.contains(local_key(*before)))
        update_local(local_key(*before), nullptr);
      if (now) update_local(local_key(*now), now);
    });
    for (const IpAddress& address : options.cluster_dns) {
      set_virtual_pod({"kube-system", "the node's DNS server"}, address, dns_server(address));
      const Prefix* pod_range = options.cluster_cidr.of(address.v6);
      for (PolicyTable& table : tables) {
        if (pod_range != nullptr && table.ip().v6 == address.v6)
          table.set_cluster_dns(address, *pod_range);
      }
    }
  }

  // Treats a node's addresses as pods with the Ingress proxy's labels, so policies can select it.
  void update_ingress_proxy_peers(const Ptr<Node>& before, const Ptr<Node>& now) {
    const auto previous = node_source_addresses(*before);
    const auto current = node_source_addresses(*now);
    if (previous == current) return;
    const auto& name = (now ? now : before)->name();
    for (std::size_t i = 0; i < std::max(previous.size(), current.size()); ++i) {
      const NamespacedName key{"kube-system", fmt::format("the proxy of {} {}", name, i)};
      for (PolicyTable& table : tables) table.set_pod(key, std::nullopt, false);
      if (i < current.size())
        set_virtual_pod(key, current[i], PolicyPod{current[i], wellknown::ingress_labels(), {}});
    }
    mark_dirty();
  }

  // Starts to watch namespaces and nodes, once a policy exists.
  Task<void> activate() {
    const TypedInformer<Namespace> namespaces(factory);
    namespaces.add_handler([this](const Ptr<Namespace>& before, const Ptr<Namespace>& now) {
      for (PolicyTable& table : tables) {
        table.set_namespace((now ? now : before)->name(), now ? &now->labels().json() : nullptr);
      }
      mark_dirty();
    });
    const TypedInformer<Node> nodes(factory);
    nodes.add_handler([this](const Ptr<Node>& before, const Ptr<Node>& now) {
      update_ingress_proxy_peers(before, now);
    });
    late_informers = {&namespaces.untyped(), &nodes.untyped()};
    for (client::Informer* informer : late_informers) informer->start(*group);
    co_await nodes.wait_synced();
    co_await namespaces.wait_synced();
    active = rebuild = true;
    group->spawn("network policy ruleset watcher", watch_ruleset());
  }

  void watch_all_pods() {
    const TypedInformer<Pod> pods(all_pods.emplace(env, factory.client(), client::ref_of<Pod>()));
    pods.add_handler(std::bind_front(&State::update_remote, this));
    // The first progress is the end of the list.
    all_pods->on_progress([this, first = true]() mutable {
      if (std::exchange(first, false)) mark_dirty();
    });
    all_pods->start_scoped(*group);
  }

  void forget_remote_pods() {
    for (const auto& [key, pod] : all_pods->all()) update_remote(Ptr<Pod>(pod), nullptr);
    all_pods.reset();
  }

  // Without nftables, a pod that a policy isolates must not start.
  Task<Result<void>> require_no_policy(Ptr<Pod> pod) {
    SKIFF_CO_CHECK(co_await policies.wait_synced(kPolicySyncTimeout));
    if (!tables.front().selects(pod->ns(), pod->labels().json())) co_return Result<void>();
    co_return Error{Code::unavailable,
                    "a NetworkPolicy selects this pod, and this machine has no nftables to enforce "
                    "it; load nf_tables, or run the pod on another node"};
  }

  // Neither a pod that starts nor the repair of a flushed table may be delayed.
  Task<void> wait_for_urgent_work() {
    while (awaited_generation <= applied_generation && !rules.check_due()) co_await changed.wait();
  }

  Task<Result<void>> wait_applied(std::uint64_t target) {
    awaited_generation = std::max(awaited_generation, target);
    changed.notify_all();
    while (applied_generation < target) co_await applied.wait();
    co_return Result<void>();
  }

  // Returns the changes to one IP family's table. `full_sync` rebuilds the table.
  nft::Batch batch_for(PolicyTable& table, bool full_sync) const {
    nft::Batch batch(table.ip().family, options.table);
    const nft::Changes changes = full_sync ? table.take_everything() : table.take_changes();
    if (active) {
      if (full_sync) write_base_rules(batch, table.ip());
      changes.write(batch);
    } else if (full_sync) {  // clean up after a previous run
      batch.delete_table();
    }
    return batch;
  }

  Task<void> run();
  Task<void> watch_ruleset();
  Task<bool> sync();
  Task<bool> apply(nft::Batch batch);
  // Logs a failure, and schedules a rebuild. Returns whether `ok` is a success.
  bool record_outcome(const Result<void>& ok);
};

Task<bool> PolicyController::State::apply(nft::Batch batch) {
  const auto sent =
      co_await env.blocking->run([&] { return rules.apply(std::move(batch), nft::commit); });
  co_return record_outcome(sent ? Result<void>() : sent.error());
}

bool PolicyController::State::record_outcome(const Result<void>& ok) {
  if (ok) return true;
  if (failure != ok.error().message) {
    log::error("network", "failed to enforce network policies", {{"error", ok.error()}});
  }
  failure = ok.error().message;
  rebuild = dirty = true;
  return false;
}

Task<void> PolicyController::State::watch_ruleset() {
  // Pods are unprotected from a flush until the next poll, so poll often while there are policies.
  for (;;) {
    const Duration period = has_policies() ? 250ms : 1000ms;
    co_await rules.wait_for_check(period);
    changed.notify_all();
  }
}

Task<bool> PolicyController::State::sync() {
  const std::uint64_t up_to = generation;
  dirty = false;
  if (!active && has_policies()) co_await activate();
  if (has_policies() && !all_pods) watch_all_pods();
  for (PolicyTable& table : tables) {
    table.set_capacity(memory_share(Use::policy_rules) / tables.size());
    // The number of rounds is bounded, because other changes may keep adding pods.
    for (std::size_t rounds = active ? table.recompute_some() : 0; rounds > 0; --rounds) {
      co_await yield();
      if (table.recompute_some() == 0) break;
    }
  }
  const bool pods_current = all_pods && all_pods->synced();
  if (has_policies() && !pods_current) co_return true;  // runs again when either changes
  const bool full_sync = std::exchange(rebuild, false);
  std::vector<nft::Batch> batches;
  for (PolicyTable& table : tables) batches.push_back(batch_for(table, full_sync));
  // Multicast is bridged, so these tables do not see it.
  std::map<IpAddress, bool> multicast;
  for (const auto& [key, own] : addresses) {
    for (const IpAddress& address : own) multicast[address] = tables.front().is_unselected(key);
  }
  Result<void> multicast_set;
  if (options.network != nullptr)
    multicast_set = co_await options.network->set_multicast(std::move(multicast));
  bool written = false;
  for (std::size_t i = 0; i < batches.size(); ++i) {
    if (batches[i].empty()) continue;
    bool ok = co_await apply(std::move(batches[i]));
    // In a user namespace, for example, a batch cannot exceed net.core.wmem_max.
    while (!ok && full_sync && tables[i].disable_largest()) {
      ok = co_await apply(batch_for(tables[i], true));
    }
    if (!ok) co_return false;
    written = true;
  }
  if (!record_outcome(multicast_set)) co_return false;
  if (written && !failure.empty()) {
    log::info("network", "network policy enforcement recovered");
    failure.clear();
  }
  applied_generation = up_to;
  applied.notify_all();
  co_return true;
}

Task<void> PolicyController::State::run() {
  co_await policies.wait_synced();
  co_await local_pods.wait_synced();
  if (!options.nftables) co_return;
  Backoff backoff(kInitialRetry, kMaxRetry);
  bool first_failure = true;
  for (;;) {
    if (!dirty && !rules.check_due()) co_await changed.wait();
    co_await yield();  // so that pending events join the same transaction
    if (co_await rules.was_changed(rebuild)) rebuild = true;
    const bool synced = co_await sync();
    if (env.metrics != nullptr) policy_sync_failing(*env.metrics).set(synced ? 0 : 1);
    if (synced) {
      backoff.reset();
      first_failure = true;
      const auto count = static_cast<std::int64_t>(tables.front().policies());
      if (count > 0) {
        const Duration pause = std::min(kMaxPause, kPausePerPolicy * count);
        co_await race(env.clock->sleep_for(pause), wait_for_urgent_work());
      }
      continue;
    }
    // Rebuild at once, and back off only if that fails too.
    if (std::exchange(first_failure, false)) continue;
    co_await env.clock->sleep_for(backoff.next());
  }
}

PolicyController::PolicyController(Env env, client::InformerFactory& informers,
                                   PolicyOptions options)
    : state_(std::make_unique<State>(env, informers, std::move(options))) {
  state_->add_handlers();
}
PolicyController::~PolicyController() = default;

void PolicyController::start(TaskGroup& group) {
  // After a restart, the table may lack a change, and informers of the previous group have stopped.
  state_->rebuild = state_->dirty = true;
  state_->group = &group;
  for (client::Informer* informer : state_->late_informers) informer->start(group);
  if (state_->all_pods) state_->all_pods->start_scoped(group);
  if (state_->active) group.spawn("network policy ruleset watcher", state_->watch_ruleset());
  group.spawn("network policies", state_->run());
}

Task<Result<void>> PolicyController::protect(api::ObjectPtr object,
                                             std::vector<IpAddress> addresses) {
  State& s = *state_;
  const Ptr<Pod> pod(std::move(object));
  if (!s.options.nftables) co_return co_await s.require_no_policy(pod);
  const NamespacedName key = local_key(*pod);
  for (auto it = s.addresses.begin(); it != s.addresses.end();) {
    const bool reassigned =
        it->first != key && std::ranges::find_first_of(it->second, addresses) != it->second.end();
    if (reassigned) {
      for (PolicyTable& table : s.tables) table.set_pod(it->first, std::nullopt, true);
    }
    it = reassigned ? s.addresses.erase(it) : std::next(it);
  }
  s.addresses[key] = addresses;
  s.update_local(key, pod);
  // A CNI plugin, or a node without its server, can assign an address that a status still shows.
  for (const Ptr<Pod>& other : s.local_pods.all()) {
    const std::vector<IpAddress> claimed = claimed_addresses(*other);
    if (std::ranges::find_first_of(claimed, addresses) != claimed.end())
      s.update_local(local_key(*other), other);
  }
  const std::uint64_t target = s.generation;
  const Result<void> ok = co_await with_timeout(*s.env.clock, kPolicySyncTimeout,
                                                "network policies", s.wait_applied(target));
  if (ok) co_return ok;
  co_return Error{Code::unavailable, "failed to enforce network policies" +
                                         (s.failure.empty() ? "" : ": " + s.failure)};
}

void PolicyController::release(const api::ObjectPtr& pod) {
  const NamespacedName key = local_key(Pod(pod->root()));
  if (state_->addresses.erase(key) > 0) state_->update_local(key, nullptr);
}

}  // namespace skiff::network
