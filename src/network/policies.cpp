// Enforces NetworkPolicies with nftables.
#include "skiff/network/policies.hpp"

#include <netinet/in.h>

#include "policy_table.hpp"
#include "skiff/base/log.hpp"
#include "skiff/linux/nft_drift.hpp"
#include "skiff/network/policy_metrics.hpp"

namespace skiff::network {

using api::NamespacedName;
using client::ObjectPtr;
namespace resources = client::resources;

namespace {

const client::Ref kPolicies{"networking.k8s.io", "v1", "networkpolicies"};
constexpr Duration kInitialRetry = 1s, kLastRetry = 1min, kPolicySyncTimeout = 10s;

client::ListOptions of_node(const std::string& name) {
  client::ListOptions options;
  options.field_selector = "spec.nodeName=" + name;
  return options;
}

// The labels by which NetworkPolicies select the Ingress proxy of k3s or skiff.
api::Value proxy_labels() {
  return api::Value::object({{"app", "skiff-ingress"}, {"app.kubernetes.io/name", "traefik"}});
}

PolicyPod dns_server(const IpAddress& address) {
  PolicyPod pod{address, api::Value::object({{"k8s-app", "kube-dns"}}), {}};
  pod.ports = {{"dns", IPPROTO_UDP, 53}, {"dns-tcp", IPPROTO_TCP, 53}};
  return pod;
}

// The source addresses of a node's host traffic: its node IPs and the first address of each pod
// CIDR.
std::vector<IpAddress> node_source_addresses(const api::Object& node) {
  std::vector<IpAddress> out;
  for (const api::Value& a : node["status"]["addresses"].items()) {
    if (const auto address = IpAddress::parse(a["address"].as_string())) out.push_back(*address);
  }
  for (const api::Value& cidr : node["spec"]["podCIDRs"].items()) {
    const auto range = Prefix::parse(cidr.as_string());
    if (range) out.push_back(netlink::nth_address(*range, 1));
  }
  return out;
}

std::vector<PolicyTable> tables_for(const netlink::Ranges& cluster) {
  std::vector<PolicyTable> tables;
  if (cluster.empty() || cluster.of(false) != nullptr) tables.emplace_back(false);
  if (cluster.of(true) != nullptr) tables.emplace_back(true);
  return tables;
}

// The netlink socket, opened when first needed; used by one blocking call at a time.
struct Kernel {
  std::unique_ptr<netlink::Socket> socket;
  nft::ExpectedTables expected;

  Result<std::string> compare(nft::Check check) {
    if (!socket) {
      SKIFF_TRY(socket, netlink::open_socket(netlink::Protocol::netfilter));
    }
    return expected.compare(*socket, check);
  }

  Result<void> apply(nft::Batch batch) {
    if (!socket) {
      SKIFF_TRY(socket, netlink::open_socket(netlink::Protocol::netfilter));
    }
    expected.record(batch);
    auto done = nft::commit(*socket, std::move(batch));
    if (!done) socket.reset();
    return done;
  }
};

}  // namespace

struct PolicyController::State {
  State(Env e, client::InformerFactory& f, PolicyOptions o)
      : env(e),
        factory(f),
        options(std::move(o)),
        policies(f.get(kPolicies)),
        local_pods(f.get(resources::kPods, of_node(options.node_name))),
        tables(tables_for(options.cluster_cidr)),
        watcher(e),
        changed(e.executor),
        applied(e.executor) {}

  Env env;
  client::InformerFactory& factory;
  PolicyOptions options;
  client::Informer& policies;
  client::Informer& local_pods;
  TaskGroup* group = nullptr;
  std::vector<PolicyTable> tables;  // one a family
  std::shared_ptr<Kernel> kernel = std::make_shared<Kernel>();
  nft::RulesetWatcher watcher;
  std::optional<nft::Check> due_check;
  // Addresses of local pods. These are always current, unlike the pod status.
  std::map<NamespacedName, std::vector<IpAddress>> addresses;
  bool active = false;  // the table exists, and all pods are watched
  bool dirty = true, rebuild = true;
  std::uint64_t wanted = 1, done = 0;  // changes counted, and those in the kernel
  Signal changed, applied;
  std::string failure;

  void touch() {
    dirty = true;
    ++wanted;
    changed.notify_all();
  }

  // A pod's status may still show an address that was reassigned to another pod.
  bool held_by_another(const NamespacedName& key, const IpAddress& address) const {
    return std::ranges::any_of(addresses, [&](const auto& a) {
      return a.first != key && std::ranges::find(a.second, address) != a.second.end();
    });
  }

  void update_local(const NamespacedName& key, const ObjectPtr& pod) {
    const auto given = addresses.find(key);
    for (PolicyTable& table : tables) {
      std::optional<PolicyPod> known;
      if (pod && given != addresses.end()) {
        known = policy_pod(pod->root(), table.ip().v6, given->second);
      } else if (pod) {
        known = policy_pod(pod->root(), table.ip().v6);
        if (known && held_by_another(key, known->address)) known.reset();
      }
      table.set_pod(key, std::move(known), true);
    }
    touch();
  }

  void set_address(const NamespacedName& key, const IpAddress& address, PolicyPod pod) {
    for (PolicyTable& table : tables) {
      if (table.ip().v6 == address.v6) return table.set_pod(key, std::move(pod), false);
    }
  }

  void watch() {
    policies.add_handler([this](const ObjectPtr& before, const ObjectPtr& now) {
      for (PolicyTable& table : tables) {
        table.set_policy((now ? now : before)->key(), now ? &now->root() : nullptr);
      }
      touch();
    });
    local_pods.add_handler([this](const ObjectPtr& before, const ObjectPtr& now) {
      const NamespacedName key = (now ? now : before)->key();
      // A static pod keeps running when its mirror pod is deleted.
      if (!now && before->annotations().has("kubernetes.io/config.mirror") &&
          addresses.contains(key))
        return;
      if (!now) addresses.erase(key);
      update_local(key, now);
    });
    for (const IpAddress& address : options.cluster_dns) {
      set_address({"kube-system", "the node's DNS server"}, address, dns_server(address));
    }
  }

  // Requests of Ingresses come from the nodes' proxies.
  void update_proxy(const ObjectPtr& before, const ObjectPtr& now) {
    const auto old = before ? node_source_addresses(*before) : std::vector<IpAddress>();
    const auto fresh = now ? node_source_addresses(*now) : std::vector<IpAddress>();
    if (old == fresh) return;
    const std::string& name = (now ? now : before)->name();
    for (std::size_t i = 0; i < std::max(old.size(), fresh.size()); ++i) {
      const NamespacedName key{"kube-system", "the proxy of " + name + " " + std::to_string(i)};
      for (PolicyTable& table : tables) table.set_pod(key, std::nullopt, false);
      if (i < fresh.size()) set_address(key, fresh[i], PolicyPod{fresh[i], proxy_labels(), {}});
    }
    touch();
  }

  // From the first policy on: all namespaces, and the pods of other nodes.
  Task<void> activate() {
    client::Informer& namespaces = factory.get(resources::kNamespaces);
    client::Informer& pods = factory.get(resources::kPods);
    namespaces.add_handler([this](const ObjectPtr& before, const ObjectPtr& now) {
      for (PolicyTable& table : tables) {
        table.set_namespace((now ? now : before)->name(), now ? &now->labels() : nullptr);
      }
      touch();
    });
    pods.add_handler([this](const ObjectPtr& before, const ObjectPtr& now) {
      const api::Object& pod = now ? *now : *before;
      if (pod["spec"]["nodeName"].as_string() == options.node_name) return;
      for (PolicyTable& table : tables) {
        std::optional<PolicyPod> known;
        if (now) known = policy_pod(now->root(), table.ip().v6);
        table.set_pod(pod.key(), std::move(known), false);
      }
      touch();
    });
    client::Informer& nodes = factory.get(resources::kNodes);
    nodes.add_handler(
        [this](const ObjectPtr& before, const ObjectPtr& now) { update_proxy(before, now); });
    factory.start(*group);
    co_await nodes.wait_synced();
    co_await namespaces.wait_synced();
    co_await pods.wait_synced();
    active = rebuild = true;
    group->spawn("network policy ruleset watcher", watch_ruleset());
  }

  // Without nftables: a pod that is to be closed does not start open.
  Task<Result<void>> require_no_policy(ObjectPtr pod) {
    co_await policies.wait_synced();
    if (!tables.front().selects(pod->ns(), pod->labels())) co_return Result<void>();
    co_return Error{Code::unavailable,
                    "a NetworkPolicy selects this pod, and this machine has no nftables to enforce "
                    "it; load nf_tables, or run the pod on another node"};
  }

  Task<Result<void>> in_effect(std::uint64_t turn) {
    while (done < turn) co_await applied.wait();
    co_return Result<void>();
  }

  // Returns the changes to one IP family's table. `whole` rebuilds the table.
  nft::Batch batch_for(PolicyTable& table, bool whole) const {
    nft::Batch batch(table.ip().family, options.table);
    if (active) {
      if (whole) write_policy_skeleton(batch, table.ip());
      const nft::Changes changes = whole ? table.take_everything() : table.take_changes();
      changes.write(batch);
    } else if (whole) {  // clean up after a previous run
      batch.add_table();
      batch.delete_table();
    }
    return batch;
  }

  Task<void> run();
  Task<void> watch_ruleset();
  Task<void> verify();
  Task<bool> sync();
  Task<bool> apply(nft::Batch batch);
};

Task<bool> PolicyController::State::apply(nft::Batch batch) {
  auto work = [kernel = kernel, batch = std::move(batch)]() mutable {
    return kernel->apply(std::move(batch));
  };
  const Result<void> ok = co_await env.blocking->run(std::move(work));
  if (ok) co_return true;
  if (failure != ok.error().message) {
    log::error("network", "failed to enforce network policies", {{"error", ok.error()}});
  }
  failure = ok.error().message;
  rebuild = dirty = true;
  co_return false;
}

Task<void> PolicyController::State::watch_ruleset() {
  // Pods are unprotected from a flush until the next poll, so poll often while there are policies.
  for (;;) {
    const Duration period = tables.front().policies() > 0 ? 250ms : 1000ms;
    const nft::Check check = co_await watcher.next(period);
    due_check = std::max(check, due_check.value_or(check));
    changed.notify_all();
  }
}

// Runs in the same task as sync(), so that no transaction is in progress.
Task<void> PolicyController::State::verify() {
  const std::optional<nft::Check> check = std::exchange(due_check, std::nullopt);
  if (!check || rebuild) co_return;
  auto work = [kernel = kernel, check] { return kernel->compare(*check); };
  const Result<std::string> difference = co_await env.blocking->run(std::move(work));
  if (!difference) {
    log::debug("network", "failed to verify NetworkPolicy rules", {{"error", difference.error()}});
    watcher.postpone();
    co_return;
  }
  if (check == nft::Check::contents) watcher.checked(kernel->expected.size(), *difference);
  if (difference->empty()) co_return;
  log::warn("network", "restoring NetworkPolicy rules that were changed externally",
            {{"change", *difference}});
  rebuild = true;
}

Task<bool> PolicyController::State::sync() {
  const std::uint64_t up_to = wanted;
  dirty = false;
  if (!active && tables.front().policies() > 0) co_await activate();
  for (PolicyTable& table : tables) {
    // The number of slices is bounded, because other changes may keep adding pods.
    for (std::size_t slices = active ? table.settle_some() : 0; slices > 0; --slices) {
      co_await yield();
      if (table.settle_some() == 0) break;
    }
  }
  const bool whole = std::exchange(rebuild, false);
  std::vector<nft::Batch> batches;
  for (PolicyTable& table : tables) batches.push_back(batch_for(table, whole));
  bool reported = false;
  for (std::size_t i = 0; i < batches.size(); ++i) {
    if (batches[i].empty()) continue;
    bool ok = co_await apply(std::move(batches[i]));
    // In a user namespace, for example, a batch cannot exceed net.core.wmem_max.
    while (!ok && whole && tables[i].disable_largest()) {
      nft::Batch smaller = batch_for(tables[i], true);
      ok = co_await apply(std::move(smaller));
    }
    if (!ok) co_return false;
    reported = true;
  }
  if (reported && !failure.empty()) {
    log::info("network", "network policy enforcement recovered");
    failure.clear();
  }
  done = up_to;
  applied.notify_all();
  co_return true;
}

Task<void> PolicyController::State::run() {
  co_await policies.wait_synced();
  co_await local_pods.wait_synced();
  if (!options.nftables) co_return;
  Duration retry = kInitialRetry;
  bool first_failure = true;
  for (;;) {
    if (!dirty && !due_check) co_await changed.wait();
    co_await yield();  // the rest of this turn's events belong to the same transaction
    co_await verify();
    const bool synced = co_await sync();
    if (env.metrics != nullptr) policy_sync_failing(*env.metrics).set(synced ? 0 : 1);
    if (synced) {
      retry = kInitialRetry;
      first_failure = true;
      continue;
    }
    // Rebuild a table that differs from the expected state.
    if (std::exchange(first_failure, false)) continue;
    co_await env.clock->sleep_for(retry);
    retry = std::min(retry * 2, kLastRetry);
  }
}

PolicyController::PolicyController(Env env, client::InformerFactory& informers,
                                   PolicyOptions options)
    : state_(std::make_unique<State>(env, informers, std::move(options))) {
  state_->watch();
}
PolicyController::~PolicyController() = default;

void PolicyController::start(TaskGroup& group) {
  // After a restart, the table may lack a change, and informers of the previous group have stopped.
  state_->rebuild = state_->dirty = true;
  if (std::exchange(state_->group, &group) != nullptr) state_->factory.start(group);
  if (state_->active) group.spawn("network policy ruleset watcher", state_->watch_ruleset());
  group.spawn("network policies", state_->run());
}

Task<Result<void>> PolicyController::protect(ObjectPtr pod, std::vector<IpAddress> addresses) {
  State& s = *state_;
  if (!s.options.nftables) co_return co_await s.require_no_policy(std::move(pod));
  for (auto it = s.addresses.begin(); it != s.addresses.end();) {
    const bool former = it->first != pod->key() &&
                        std::ranges::find_first_of(it->second, addresses) != it->second.end();
    if (former) {
      for (PolicyTable& table : s.tables) table.set_pod(it->first, std::nullopt, true);
    }
    it = former ? s.addresses.erase(it) : std::next(it);
  }
  s.addresses[pod->key()] = std::move(addresses);
  s.update_local(pod->key(), pod);
  const std::uint64_t turn = s.wanted;
  Task<Result<void>> waiting = s.in_effect(turn);
  const Result<void> ok = co_await with_timeout(*s.env.clock, kPolicySyncTimeout,
                                                "network policies", std::move(waiting));
  if (ok) co_return ok;
  co_return Error{Code::unavailable, "failed to enforce network policies" +
                                         (s.failure.empty() ? "" : ": " + s.failure)};
}

}  // namespace skiff::network
