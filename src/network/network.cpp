// The built-in pod network: a bridge and one veth pair per pod.
#include "skiff/network/network.hpp"

#include <fmt/format.h>

#include <optional>

#include "addresses.hpp"
#include "busy.hpp"
#include "links.hpp"
#include "skiff/base/log.hpp"

namespace skiff::network {

struct Network::State {
  State(Env e, Options o) : env(e), options(std::move(o)), started(env.executor) {}

  Env env;
  Options options;
  Signal started;
  std::vector<AddressPool> pools;  // one a family; empty before the start
  Bridge bridge;
  // A pod is recorded before its veth pair is created, so its address stays reserved until it is
  // detached, even if setup is interrupted.
  std::map<std::string, PodAddress> pods;
  std::set<std::string> busy;

  static PodAddress describe(const Owner& owner) {
    PodAddress out{owner.addresses.front(), std::nullopt, host_interface(owner.pod_id)};
    if (owner.addresses.size() > 1) out.second = owner.addresses.back();
    return out;
  }

  VethConfig veth_config_for(const std::string& pod_id, const PodAddress& address,
                             std::string netns) const {
    VethConfig plug;
    plug.owner = {address.all(), pod_id, 0};
    for (const AddressPool& pool : pools) plug.gateways.push_back(pool.gateway());
    plug.host_interface = address.host_interface;
    plug.netns_path = std::move(netns);
    plug.bridge = bridge.index;
    plug.bridge_name = options.bridge;
    plug.mtu = bridge.mtu;
    plug.guarded = bridge.guarded;
    return plug;
  }

  AddressPool* pool_of(const IpAddress& address) {
    for (AddressPool& pool : pools) {
      if (pool.v6() == address.v6) return &pool;
    }
    return nullptr;
  }

  // Returns false if any of them is already allocated.
  bool hold(const std::vector<IpAddress>& addresses) {
    bool fresh = true;
    for (const IpAddress& a : addresses) {
      AddressPool* pool = pool_of(a);
      if (pool != nullptr) fresh = pool->take(a) && fresh;
    }
    return fresh;
  }

  void deallocate(const std::vector<IpAddress>& addresses) {
    for (const IpAddress& a : addresses) {
      if (AddressPool* pool = pool_of(a)) pool->deallocate(a);
    }
  }

  // An address of each family, or none.
  Result<std::vector<IpAddress>> take() {
    std::vector<IpAddress> taken;
    for (AddressPool& pool : pools) {
      const Result<IpAddress> one = pool.take();
      if (!one) {
        deallocate(taken);
        return one.error();
      }
      taken.push_back(*one);
    }
    return taken;
  }

  void forget(const std::string& pod_id) {
    const auto it = pods.find(pod_id);
    if (it == pods.end()) return;
    deallocate(it->second.all());
    pods.erase(it);
  }
};

namespace {

constexpr Duration kTimeout = 10s;
constexpr Duration kLinkTimeout = 3s, kLinkDelay = 2ms;

}  // namespace

Network::Network(Env env, Options options)
    : state_(std::make_shared<State>(env, std::move(options))) {}

Network::~Network() = default;

IpAddress Network::gateway() const {
  return state_->pools.empty() ? IpAddress{} : state_->pools.front().gateway();
}

bool Network::ready() const noexcept { return !state_->pools.empty(); }

std::string Network::not_ready_reason() const { return "this node has no pod CIDR yet"; }

Task<Result<void>> Network::wait_ready() {
  const auto state = state_;
  while (state->pools.empty()) co_await state->started.wait();
  co_return Result<void>{};
}

Task<Result<void>> Network::start(Ranges pod_cidrs) {
  const auto state = state_;
  std::vector<AddressPool> pools;
  for (const Prefix& range : pod_cidrs.list) {
    auto pool = AddressPool::create(range);
    if (!pool) co_return pool.error();
    pools.push_back(std::move(*pool));
  }
  if (pools.empty()) co_return Error{Code::invalid, "the pod network needs a pod CIDR"};
  const auto options = state->options;
  auto work = [options, pod_cidrs] { return set_up(options, pod_cidrs); };
  auto bridge = co_await state->env.blocking->run(std::move(work));
  if (!bridge) co_return annotate(bridge.error(), "pod network");
  state->pools = std::move(pools);
  state->bridge = std::move(*bridge);
  for (const auto& [id, held] : state->pods) state->hold(held.all());
  for (const auto& owner : state->bridge.pods) {
    if (state->pods.contains(owner.pod_id)) continue;
    if (!state->hold(owner.addresses)) {
      log::error("network", "duplicate pod IP address",
                 {{"address", owner.addresses.front().to_string()}, {"pod", owner.pod_id}});
    }
    state->pods.emplace(owner.pod_id, State::describe(owner));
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

Task<Result<std::vector<Attachment>>> Network::recover(std::set<std::string> live) {
  const auto state = state_;
  std::vector<std::string> dead;
  for (const auto& [id, address] : state->pods) {
    if (!live.contains(id)) dead.push_back(id);
  }
  for (const auto& id : dead) {
    auto gone = co_await detach(id);
    if (!gone) co_return gone.error();
  }
  co_return attachments();
}

Task<Result<PodAddress>> Network::attach(Sandbox sandbox) {
  const std::string& pod_id = sandbox.id;
  const auto state = state_;
  if (state->pools.empty()) {
    const Result<void> ready =
        co_await with_timeout(*state->env.clock, kTimeout, "pod network", wait_ready());
    if (!ready) {
      co_return Error{Code::unavailable,
                      "the pod network is not ready: this node has no pod CIDR yet"};
    }
  }
  const Busy busy(state->busy, pod_id);
  if (!busy.ours()) co_return busy_error(pod_id);

  const auto known = state->pods.find(pod_id);
  if (known != state->pods.end()) {
    const PodAddress address = known->second;
    const VethConfig p = state->veth_config_for(pod_id, address, sandbox.netns_path);
    auto look = [p] { return is_attached(p); };
    if (co_await state->env.blocking->run(std::move(look))) co_return address;
    // The veth pair is incomplete or belongs to a deleted namespace.
    auto remove = [p] { return detach_veth(p); };
    auto removed = co_await state->env.blocking->run(std::move(remove));
    if (!removed) co_return removed.error();
  } else {
    auto taken = state->take();
    if (!taken) co_return taken.error();
    const Owner owner{std::move(*taken), pod_id, 0};
    state->pods.emplace(pod_id, State::describe(owner));
  }

  const PodAddress address = state->pods.at(pod_id);
  VethConfig p = state->veth_config_for(pod_id, address, sandbox.netns_path);
  p.bandwidth = sandbox.bandwidth;
  auto connect = [p] { return attach_veth(p); };
  auto result = co_await state->env.blocking->run(std::move(connect));
  if (!result) {
    state->forget(pod_id);
    co_return annotate(result.error(), "failed to attach pod " + pod_id);
  }
  auto look = [p] { return passes(p.host_interface) && settled(p); };
  for (Duration waited{}; waited < kLinkTimeout; waited += kLinkDelay) {
    if (co_await state->env.blocking->run(look)) break;
    co_await state->env.clock->sleep_for(kLinkDelay);
  }
  co_return address;
}

Task<Result<void>> Network::detach(std::string pod_id) {
  const auto state = state_;
  const Busy busy(state->busy, pod_id);
  if (!busy.ours()) co_return busy_error(pod_id);
  if (!state->pods.contains(pod_id)) co_return Result<void>{};
  const VethConfig p = state->veth_config_for(pod_id, state->pods.at(pod_id), "");
  auto remove = [p] { return detach_veth(p); };
  auto removed = co_await state->env.blocking->run(std::move(remove));
  if (!removed) co_return annotate(removed.error(), "failed to detach pod " + pod_id);
  state->forget(pod_id);
  co_return Result<void>{};
}

}  // namespace skiff::network
