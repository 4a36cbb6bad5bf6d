// The built-in pod network: a bridge and one veth pair per pod.
#include "skiff/node/network/network.hpp"

#include <optional>

#include "addresses.hpp"
#include "busy.hpp"
#include "links.hpp"
#include "policy_model.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/mutex.hpp"

namespace skiff::network {

struct Network::State {
  State(Env e, Options o)
      : env(e), options(std::move(o)), started(env.executor), mutex(env.executor) {}

  Env env;
  Options options;
  Signal started;
  Mutex mutex;                 // see lock()
  bool repair_failed = false;  // retried periodically
  std::string repair_error;
  bool supports_anti_spoofing = false;
  Ranges pod_cidrs;
  std::vector<AddressPool> pools;  // one per IP family; empty before start()
  Bridge bridge;
  // A pod is recorded before its veth pair is created, so its address stays reserved until it is
  // detached, even if setup is interrupted.
  std::map<std::string, PodAddress> pods;
  std::map<std::string, Sandbox> sandboxes;  // of the attached pods, to recreate their veth pairs
  std::set<std::string> busy;
  std::map<std::string, bool> multicast;  // by sandbox, as last set on its link
  HostRoutes host_routes;
  client::Informer* node_pods = nullptr;  // may be null

  static PodAddress address_of(const VethOwner& owner) {
    PodAddress out{owner.addresses.front(), std::nullopt, host_interface(owner.sandbox_id)};
    if (owner.addresses.size() > 1) out.second = owner.addresses.back();
    return out;
  }

  VethConfig veth_config_for(const std::string& sandbox_id, const PodAddress& address,
                             std::string netns) const {
    VethConfig veth;
    veth.owner = {address.all(), sandbox_id, 0};
    for (const AddressPool& pool : pools) veth.gateways.push_back(pool.gateway());
    veth.host_interface = address.host_interface;
    veth.netns_path = std::move(netns);
    veth.bridge = bridge.index;
    veth.bridge_name = options.bridge;
    veth.mtu = bridge.mtu;
    veth.anti_spoofing = bridge.anti_spoofing.has_value();
    veth.multicast = multicast.contains(sandbox_id) ? multicast.at(sandbox_id) : options.multicast;
    return veth;
  }

  AddressPool* pool_of(const IpAddress& address) {
    for (AddressPool& pool : pools) {
      if (pool.v6() == address.v6) return &pool;
    }
    return nullptr;
  }

  // Returns false if any of them is already allocated.
  bool reserve(const std::vector<IpAddress>& addresses) {
    bool all_free = true;
    for (const IpAddress& a : addresses) {
      AddressPool* pool = pool_of(a);
      if (pool != nullptr) all_free = pool->reserve(a) && all_free;
    }
    return all_free;
  }

  void deallocate(const std::vector<IpAddress>& addresses) {
    for (const IpAddress& a : addresses) {
      if (AddressPool* pool = pool_of(a)) pool->deallocate(a);
    }
  }

  // Allocates an address of each IP family, or none at all. `owner` is the pod, if known.
  Result<std::vector<IpAddress>> allocate(const api::ObjectPtr& owner) {
    // A route that has outlived its pod must not give its subnet to another.
    std::set<IpAddress> claimed = host_routes.gateways;
    if (node_pods != nullptr) {
      for (const auto& [key, pod] : node_pods->all()) {
        if (owner && owner->uid() == pod->uid()) continue;
        for (const IpAddress& a : claimed_addresses(api::corev1::Pod(pod->root())))
          claimed.insert(a);
      }
    }
    std::vector<IpAddress> allocated;
    for (AddressPool& pool : pools) {
      const Result<IpAddress> one = pool.allocate(claimed);
      if (!one) {
        deallocate(allocated);
        return one.error();
      }
      allocated.push_back(*one);
    }
    return allocated;
  }

  void forget(const std::string& sandbox_id) {
    sandboxes.erase(sandbox_id);
    multicast.erase(sandbox_id);
    const auto it = pods.find(sandbox_id);
    if (it == pods.end()) return;
    deallocate(it->second.all());
    pods.erase(it);
  }

  std::vector<Port> ports() const {
    std::vector<Port> all;
    for (const auto& [id, address] : pods) all.push_back({address.host_interface, address.all()});
    return all;
  }

  Task<Mutex::Lock> lock();
  Task<void> wait_unlocked() { const Mutex::Lock guard = co_await mutex.lock(); }
  Task<std::string> find_drift(bool check_links);
  Task<void> repair(std::string change);
  Task<void> reconcile(bool check_links);
  Task<std::vector<VethConfig>> find_missing_veths();
  Task<void> restore_veths();
  Task<Result<void>> follow_host_routes();
  Task<void> watch_links();
  Task<void> watch_sysctls();
  Task<void> watch_ruleset();
};

namespace {

constexpr Duration kTimeout = 10s;
constexpr Duration kLinkTimeout = 3s, kPollPeriod = 2ms;
constexpr Duration kSysctlPeriod = 5s, kLinkEventDelay = 500ms;

}  // namespace

// Waits until no pod is being attached or detached, and delays new such operations until the result
// is destroyed.
Task<Mutex::Lock> Network::State::lock() {
  Mutex::Lock guard = co_await mutex.lock();
  while (!busy.empty()) co_await env.clock->sleep_for(kPollPeriod);
  co_return guard;
}

Task<std::string> Network::State::find_drift(bool check_links) {
  auto work = [o = options, cidrs = pod_cidrs, index = bridge.index, check_links] {
    const auto found =
        check_links ? link_drift(o, cidrs, index) : Result<std::string>(std::string());
    if (!found) log::debug("network", "failed to verify links", {{"error", found.error()}});
    return found && !found->empty() ? *found : sysctl_drift(o, cidrs);
  };
  co_return co_await env.blocking->run(std::move(work));
}

// Requires the lock.
Task<void> Network::State::repair(std::string change) {
  auto work = [o = options, cidrs = pod_cidrs, known = ports(),
               anti_spoofing = supports_anti_spoofing] {
    Result<Bridge> done = set_up(o, cidrs, known);
    if (done && anti_spoofing && !done->anti_spoofing)
      done = annotate(done->anti_spoofing.error(), "no anti-spoofing rules");
    // Without ctnetlink, such flows end by their own timeout.
    if (done && o.nftables) (void)delete_unmasqueraded_flows(o, cidrs);
    return done;
  };
  Result<Bridge> done = co_await env.blocking->run(std::move(work));
  if (done) {
    bridge = std::move(*done);
    log::warn("network", "restored the pod network, which was changed externally",
              {{"change", change}});
  } else if (!repair_failed) {
    log::error("network", "failed to restore the pod network; retrying",
               {{"change", change}, {"error", done.error()}});
  }
  repair_failed = !done;
  repair_error = done ? "" : done.error().message;
}

Task<void> Network::State::reconcile(bool check_links) {
  std::string change = co_await find_drift(check_links);
  if (change.empty()) co_return;
  // A pod that is being attached or detached can look like drift, so check again.
  const Mutex::Lock guard = co_await lock();
  change = co_await find_drift(check_links);
  if (!change.empty()) co_await repair(std::move(change));
}

Task<std::vector<VethConfig>> Network::State::find_missing_veths() {
  std::vector<VethConfig> wanted;
  for (const auto& [id, sandbox] : sandboxes) {
    if (busy.contains(id)) continue;
    wanted.push_back(veth_config_for(id, pods.at(id), sandbox.netns_path));
    wanted.back().bandwidth = sandbox.bandwidth;
  }
  co_return co_await env.blocking->run([&wanted] { return missing_veths(std::move(wanted)); });
}

// The pod keeps its addresses, and so its connections and NetworkPolicy rules.
Task<void> Network::State::restore_veths() {
  std::vector<VethConfig> missing = co_await find_missing_veths();
  if (missing.empty()) co_return;
  const Mutex::Lock guard = co_await lock();
  missing = co_await find_missing_veths();
  for (const VethConfig& veth : missing) {
    const Result<void> done = co_await env.blocking->run([&veth] { return attach_veth(veth); });
    if (done) {
      log::warn("network", "restored a pod's interface, which was deleted externally",
                {{"interface", veth.host_interface}});
      continue;
    }
    // A retry would cause link events, and so further retries.
    sandboxes.erase(veth.owner.sandbox_id);
    log::error("network", "failed to restore a pod's interface; delete the pod",
               {{"address", veth.owner.addresses.front().to_string()}, {"error", done.error()}});
  }
}

Task<Result<void>> Network::State::follow_host_routes() {
  auto read = [o = options, cidrs = pod_cidrs, index = bridge.index, known = ports()] {
    return read_host_routes(o, cidrs, index, known);
  };
  SKIFF_CO_TRY(host_routes, co_await env.blocking->run(std::move(read)));
  if (!bridge.anti_spoofing || host_routes.routed == bridge.routed) co_return Result<void>();
  const Mutex::Lock guard = co_await lock();
  bridge.routed = host_routes.routed;
  auto write = [routed = bridge.routed] { return nft::commit(replace_routed_ranges(routed)); };
  co_return co_await env.blocking->run(std::move(write));
}

Task<void> Network::State::watch_links() {
  while (pools.empty()) co_await started.wait();
  const auto monitor = netlink::RouteMonitor::open(env.executor);
  if (!monitor) {
    log::warn("network", "failed to watch for link changes", {{"error", monitor.error()}});
    co_return;
  }
  for (;;) {
    if (!repair_failed) co_await reconcile(true);
    if (!repair_failed) co_await restore_veths();
    if (const Result<void> followed = co_await follow_host_routes(); !followed) {
      log::warn("network", "failed to apply the host's routes to pods; retrying",
                {{"error", followed.error()}});
      repair_failed = true;
    }
    co_await (*monitor)->next();
    co_await env.clock->sleep_for(kLinkEventDelay);
  }
}

// The kernel does not report most sysctl changes.
Task<void> Network::State::watch_sysctls() {
  while (pools.empty()) co_await started.wait();
  for (;;) {
    co_await env.clock->sleep_for(kSysctlPeriod);
    if (!repair_failed) {
      co_await reconcile(false);
      continue;
    }
    const Mutex::Lock guard = co_await lock();
    co_await repair("an earlier repair failed");
  }
}

Task<void> Network::State::watch_ruleset() {
  while (pools.empty()) co_await started.wait();
  nft::RulesetWatcher watcher(env);
  for (;;) {
    nft::Check check = co_await watcher.next();
    if (repair_failed) continue;
    // Comparing contents needs the lock. Waiting for it would delay pods that are starting.
    Mutex::Lock guard;
    const bool full = check == nft::Check::contents && busy.empty();
    if (full) guard = co_await lock();
    if (!full && check == nft::Check::contents) watcher.postpone();
    if (!full) check = nft::Check::existence;
    auto work = [o = options, cidrs = pod_cidrs, known = ports(), installed = bridge, check] {
      return table_drift(o, cidrs, installed, known, check);
    };
    const Result<std::string> change = co_await env.blocking->run(std::move(work));
    if (!change) {
      log::debug("network", "failed to verify nftables rules", {{"error", change.error()}});
      watcher.postpone();
      continue;
    }
    if (full) watcher.checked(pods.size(), *change);
    if (change->empty()) continue;
    if (!full) guard = co_await lock();
    co_await repair(*change);
  }
}

Network::Network(Env env, Options options)
    : state_(std::make_shared<State>(env, std::move(options))) {}

Network::~Network() = default;

void Network::watch(TaskGroup& group) {
  group.spawn("pod network link watcher", state_->watch_links());
  group.spawn("pod network sysctl watcher", state_->watch_sysctls());
  if (state_->options.nftables) group.spawn("pod network ruleset watcher", state_->watch_ruleset());
}

void Network::avoid_addresses_of(client::Informer& pods) { state_->node_pods = &pods; }

IpAddress Network::gateway() const {
  return state_->pools.empty() ? IpAddress{} : state_->pools.front().gateway();
}

IpAddress Network::gateway_of(const IpAddress& pod) const {
  const AddressPool* pool = state_->pool_of(pod);
  return pool != nullptr ? pool->gateway() : IpAddress{};
}

bool Network::ready() const noexcept { return !state_->pools.empty(); }

std::string Network::not_ready_reason() const { return "this node has no pod CIDR yet"; }

std::string Network::failure() const { return state_->repair_error; }

std::string Network::conflicting_route() const { return state_->host_routes.conflict; }

Task<Result<void>> Network::set_multicast(std::map<IpAddress, bool> allowed) {
  const auto state = state_;
  std::map<std::string, bool> changes;
  for (const auto& [id, pod] : state->pods) {
    const auto wanted = allowed.find(pod.address);
    const auto current = state->multicast.find(id);
    if (wanted == allowed.end()) continue;
    if (current == state->multicast.end() || current->second != wanted->second)
      changes[id] = wanted->second;
  }
  for (const auto& [id, on] : changes) {
    const Mutex::Lock guard = co_await state->mutex.lock();  // excludes restore_veths()
    const Result<void> done = co_await state->env.blocking->run(
        [link = host_interface(id), value = on] { return set_link_multicast(link, value); });
    if (!done && done.error().code != Code::not_found) co_return done;
    if (state->pods.contains(id)) state->multicast[id] = on;
  }
  co_return Result<void>();
}

Task<Result<void>> Network::wait_ready() {
  const auto state = state_;
  while (state->pools.empty()) co_await state->started.wait();
  co_return Result<void>{};
}

Task<Result<void>> Network::start(Ranges pod_cidrs) {
  const auto state = state_;
  std::vector<AddressPool> pools;
  for (const Prefix& range : pod_cidrs.list) {
    SKIFF_CO_TRY(auto pool, AddressPool::create(range));
    pools.push_back(std::move(pool));
  }
  if (pools.empty()) co_return Error{Code::invalid, "the pod network needs a pod CIDR"};
  const auto options = state->options;
  const Mutex::Lock lock = co_await state->lock();
  auto bridge = co_await state->env.blocking->run(
      [options, pod_cidrs, known = state->ports()] { return set_up(options, pod_cidrs, known); });
  if (!bridge) co_return annotate(bridge.error(), "pod network");
  state->pools = std::move(pools);
  state->pod_cidrs = pod_cidrs;
  state->bridge = std::move(*bridge);
  const Result<void>& installed = state->bridge.anti_spoofing;
  // A missing kernel feature has one of these codes. Other failures are retried.
  state->supports_anti_spoofing = installed || (installed.error().code != Code::not_found &&
                                                installed.error().code != Code::unavailable);
  if (!installed && options.nftables) {
    log::warn("network",
              "failed to install anti-spoofing rules; pods can spoof source addresses and bypass "
              "NetworkPolicies",
              {{"error", installed.error()}});
    state->repair_failed = state->supports_anti_spoofing;
  }
  for (const auto& [id, address] : state->pods) state->reserve(address.all());
  for (const auto& owner : state->bridge.pods) {
    if (state->pods.contains(owner.sandbox_id)) continue;
    if (!state->reserve(owner.addresses)) {
      log::error("network", "duplicate pod IP address",
                 {{"address", owner.addresses.front().to_string()}, {"pod", owner.sandbox_id}});
    }
    state->pods.emplace(owner.sandbox_id, State::address_of(owner));
  }
  log::info("network", "pod network ready",
            {{"bridge", state->options.bridge},
             {"podCIDR", pod_cidrs.to_string()},
             {"pods", state->pods.size()}});
  state->started.notify_all();
  co_return Result<void>{};
}

std::vector<Attachment> Network::attachments() const {
  std::vector<Attachment> all;
  for (const auto& [id, address] : state_->pods) all.push_back({id, address});
  return all;
}

bool Network::is_attached(const std::string& sandbox_id) const {
  return state_->pods.contains(sandbox_id);
}

Task<Result<std::vector<Attachment>>> Network::recover(std::set<std::string> live) {
  const auto state = state_;
  const std::vector<Attachment> attached = attachments();
  for (const Attachment& pod : attached) {
    if (!live.contains(pod.sandbox_id)) SKIFF_CO_CHECK(co_await detach(pod.sandbox_id));
  }
  co_return attachments();
}

Task<Result<PodAddress>> Network::attach(Sandbox sandbox) {
  const std::string& sandbox_id = sandbox.id;
  const auto state = state_;
  if (state->pools.empty()) {
    const Result<void> ready =
        co_await with_timeout(*state->env.clock, kTimeout, "pod network", wait_ready());
    if (!ready) {
      co_return unavailable("the pod network is not ready: this node has no pod CIDR yet");
    }
  }
  if (state->node_pods != nullptr && !state->node_pods->synced() && !is_attached(sandbox_id)) {
    constexpr Duration kPodListTimeout = 3s;  // static pods also start without a server
    (void)co_await state->node_pods->wait_synced(kPodListTimeout);
  }
  co_await state->wait_unlocked();
  const OperationGuard busy(state->busy, sandbox_id);
  if (!busy.acquired()) co_return busy_error(sandbox_id);

  const auto known = state->pods.find(sandbox_id);
  if (known != state->pods.end()) {
    const PodAddress address = known->second;
    const VethConfig veth = state->veth_config_for(sandbox_id, address, sandbox.netns_path);
    if (co_await state->env.blocking->run([veth] { return adopt_veth(veth); })) {
      state->sandboxes[sandbox_id] = {sandbox_id, sandbox.netns_path, sandbox.bandwidth, nullptr};
      co_return address;
    }
    // The veth pair is incomplete or belongs to a deleted namespace.
    SKIFF_CO_CHECK(co_await state->env.blocking->run([veth] { return detach_veth(veth); }));
  } else {
    SKIFF_CO_TRY(auto allocated, state->allocate(sandbox.pod));
    const VethOwner owner{std::move(allocated), sandbox_id, 0};
    state->pods.emplace(sandbox_id, State::address_of(owner));
  }

  const PodAddress address = state->pods.at(sandbox_id);
  VethConfig veth = state->veth_config_for(sandbox_id, address, sandbox.netns_path);
  veth.bandwidth = sandbox.bandwidth;
  auto result = co_await state->env.blocking->run([veth] { return attach_veth(veth); });
  if (!result) {
    state->forget(sandbox_id);
    co_return annotate(result.error(), "failed to attach pod " + sandbox_id);
  }
  state->sandboxes[sandbox_id] = {sandbox_id, sandbox.netns_path, sandbox.bandwidth, nullptr};
  auto inspect = [veth] { return link_running(veth.host_interface) && ipv6_ready(veth); };
  for (Duration waited{}; waited < kLinkTimeout; waited += kPollPeriod) {
    if (co_await state->env.blocking->run(inspect)) break;
    co_await state->env.clock->sleep_for(kPollPeriod);
  }
  co_return address;
}

Task<Result<void>> Network::detach(std::string sandbox_id) {
  const auto state = state_;
  co_await state->wait_unlocked();
  const OperationGuard busy(state->busy, sandbox_id);
  if (!busy.acquired()) co_return busy_error(sandbox_id);
  if (!state->pods.contains(sandbox_id)) co_return Result<void>{};
  const VethConfig veth = state->veth_config_for(sandbox_id, state->pods.at(sandbox_id), "");
  auto removed = co_await state->env.blocking->run([veth] { return detach_veth(veth); });
  if (!removed) co_return annotate(removed.error(), "failed to detach pod " + sandbox_id);
  state->forget(sandbox_id);
  co_return Result<void>{};
}

}  // namespace skiff::network
