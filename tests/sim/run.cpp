#include "run.hpp"

#include <fmt/format.h>

#include "api_client.hpp"
#include "nemesis.hpp"
#include "skiff/lib/base/offload.hpp"

namespace skiff::sim {
namespace {

using store::Revision;

ClusterConfig random_config(World& world, const RunOptions& options) {
  Rng rng = world.rng("tuning");
  ClusterConfig t;
  t.shared = options.shared;
  t.api = options.api;
  t.bug = options.bug;
  t.store.history = rng.chance(0.5) ? rng.between(2s, 30s) : Duration(5min);
  t.store.history_bytes = rng.chance(0.5) ? (2U + rng.below(30)) << 10U : 16U << 20U;
  t.retain_bytes = (1U + rng.below(64)) << 10U;
  t.apply_bytes = (1U + rng.below(32)) << 10U;
  t.apply_interval = rng.between(200ms, 20s);
  t.max_entry_bytes = (1U + rng.below(16)) << 10U;
  t.chunk_bytes = 512U << rng.below(6);
  if (t.api) t.chunk_bytes *= 32;  // the state is larger, and a reordered chunk costs a second
  t.request_timeout = rng.between(1s, 10s);
  t.lagging_retain_bytes = t.retain_bytes << rng.below(3);
  return t;
}

class Run {
 public:
  explicit Run(RunOptions options)
      : options_(std::move(options)),
        world_(options_.seed, options_.trace),
        net_(world_),
        checker_(world_),
        config_(random_config(world_, options_)),
        rng_(world_.rng("run")),
        context_{world_, net_, checker_, {}, false} {}

  void run();
  Outcome outcome() const {
    return {world_.hash(), world_.now(), world_.counts(), world_.violations()};
  }
  bool stopped() const { return stopped_; }

 private:
  void set_up();
  bool wait_for(Duration limit, const std::function<bool()>& ready);
  bool recovered();
  void check_final_state();
  bool shut_down();
  Task<void> manage_members();
  Task<void> check_raft_invariants();
  void ensure_voter(Node& leader, Node& node);
  void remove_stale_members(Node& leader);

  RunOptions options_;
  World world_;
  Net net_;
  Checker checker_;
  ClusterConfig config_;
  Rng rng_;
  ClientContext context_;
  std::vector<std::unique_ptr<Node>> nodes_;
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<std::unique_ptr<Watcher>> watchers_;
  ApiHistory api_history_;
  std::vector<std::unique_ptr<ApiClient>> api_clients_;
  std::map<raft::Term, raft::Id> leaders_;
  std::uint64_t id_counter_ = 0;
  bool changing_members_ = false;
  bool stopped_ = false;
};

void Run::set_up() {
  // Runs with another injected bug keep the workload for which their seeds were found.
  context_.transactions =
      options_.bug == InjectedBug::none || options_.bug == InjectedBug::torn_transaction;
  const std::size_t servers = options_.shared ? (rng_.chance(0.25) ? 5 : 3) : 1;
  for (std::size_t i = 0; i < servers; ++i) {
    nodes_.push_back(
        std::make_unique<Node>(world_, net_, checker_, config_, static_cast<int>(i) + 1));
    nodes_.back()->peers = [this](int host) -> Node* {
      const auto at = static_cast<std::size_t>(host - 1);
      return at < nodes_.size() ? nodes_[at].get() : nullptr;
    };
    context_.servers.push_back(nodes_.back().get());
    nodes_.back()->start(i == 0 ? raft::Start::bootstrap : raft::Start::join);
  }
  const std::size_t clients = 2 + rng_.below(6);
  if (options_.api) {
    for (std::size_t i = 0; i < clients + 1; ++i) {
      api_clients_.push_back(
          std::make_unique<ApiClient>(context_, api_history_, 100 + static_cast<int>(i)));
    }
    return;
  }
  for (std::size_t i = 0; i < clients; ++i) {
    clients_.push_back(std::make_unique<Client>(context_, 100 + static_cast<int>(i)));
  }
  const std::size_t watchers = 2 + rng_.below(5);
  for (std::size_t i = 0; i < watchers; ++i) {
    watchers_.push_back(std::make_unique<Watcher>(context_, 200 + static_cast<int>(i)));
  }
}

bool Run::wait_for(Duration limit, const std::function<bool()>& ready) {
  const Duration end = world_.now() + limit;
  while (!ready()) {
    if (world_.now() > end || !world_.run_for(200ms)) return false;
  }
  return true;
}

// Acts as an administrator: adds the servers that are not members.
Task<void> Run::manage_members() {
  for (;;) {
    co_await world_.sleep(500ms);
    Node* leader = nullptr;
    for (const auto& node : nodes_) {
      const bool is_leader =
          node->store() != nullptr && node->store()->leader_role() == store::LeaderRole::leader;
      if (is_leader && node->raft() != nullptr) leader = node.get();
    }
    if (leader == nullptr || changing_members_) continue;
    for (const auto& node : nodes_) {
      if (!changing_members_ && node->running() && !node->leaving) ensure_voter(*leader, *node);
    }
    if (!changing_members_) remove_stale_members(*leader);
  }
}

void Run::ensure_voter(Node& leader, Node& node) {
  const auto status = leader.raft()->status();
  const raft::Id id = node.address().id;
  const raft::PeerStatus* found = nullptr;
  for (const auto& peer : status.servers) {
    if (peer.server.id == id) found = &peer;
  }
  const auto task = [](Run* self, raft::RaftLog* log, raft::Server server, bool add) -> Task<void> {
    if (add) {
      server.role = raft::Role::standby;
      (void)co_await log->add(server);
    } else {
      (void)co_await log->promote(server.id);
    }
    self->changing_members_ = false;
  };
  if (found != nullptr && found->server.role == raft::Role::voter) return;
  if (node.raft() != nullptr && node.raft()->status().state == "removed") {
    world_.note("retire", node.host());
    node.kill();
    node.wipe(id + 100'000 + ++id_counter_);
    return node.start(raft::Start::join);
  }
  world_.note(found == nullptr ? "add" : "promote", node.host(), static_cast<std::int64_t>(id));
  changing_members_ = true;
  world_.after(10s, [this] { changing_members_ = false; });  // the leader may crash meanwhile
  leader.run("tend", task(this, leader.raft(), node.address(), found == nullptr));
}

// Removes a member whose ID no longer belongs to a server.
void Run::remove_stale_members(Node& leader) {
  for (const auto& peer : leader.raft()->status().servers) {
    bool known = false;
    for (const auto& node : nodes_) known |= node->address().id == peer.server.id;
    if (known) continue;
    const auto task = [](Run* self, raft::RaftLog* log, raft::Id id) -> Task<void> {
      (void)co_await log->remove(id);
      self->changing_members_ = false;
    };
    world_.note("sweep", 0, static_cast<std::int64_t>(peer.server.id));
    changing_members_ = true;
    world_.after(10s, [this] { changing_members_ = false; });
    return leader.run("sweep", task(this, leader.raft(), peer.server.id));
  }
}

// Checks that there is at most one leader per term, and that no intact database is reported as
// damaged.
Task<void> Run::check_raft_invariants() {
  for (;;) {
    co_await world_.sleep(25ms);
    for (const auto& node : nodes_) {
      if (node->raft() == nullptr || node->paused()) continue;
      const auto status = node->raft()->status();
      const bool damaged = status.integrity == raft::Integrity::damaged;
      if (status.integrity == raft::Integrity::disputed ||
          (damaged && !node->has_lost_database())) {
        world_.violation("divergence", fmt::format("server {}: {}", node->host(), status.failure));
        co_return;
      }
      if (status.state != "leader") continue;
      const auto [it, inserted] = leaders_.emplace(status.term, status.id);
      if (inserted) {
        world_.count(Count::leaders);
        world_.note("leader", node->host(), static_cast<std::int64_t>(status.term));
      } else if (it->second != status.id) {
        world_.violation("two-leaders", fmt::format("servers {} and {} both lead in term {}",
                                                    it->second, status.id, status.term));
      }
    }
  }
}

bool Run::recovered() {
  for (const auto& node : nodes_) {
    if (!node->running()) node->start(raft::Start::join);  // it was shutting down
  }
  Revision at = 0;
  for (const auto& node : nodes_) {
    if (!node->serving()) return false;
    if (at == 0) at = node->store()->revision();
    if (node->store()->revision() != at) return false;
    if (!options_.shared) continue;
    if (node->store()->leader_role() == store::LeaderRole::none) return false;
  }
  return true;
}

// Reports the final state of every server to the checker.
void Run::check_final_state() {
  for (const auto& node : nodes_) {
    if (node->store() == nullptr) continue;
    const auto all = node->store()->range(store::Range{});
    checker_.read({0, node->host(), store::Range{}, all->revision, all->items, recovered()},
                  {checker_.floor(), world_.now()});
  }
}

bool Run::shut_down() {
  for (const auto& node : nodes_) node->stop();
  const bool ended = wait_for(90s, [this] {
    for (const auto& node : nodes_) {
      if (node->running() || node->pending_teardowns() != 0) return false;
    }
    return true;
  });
  if (!ended) return false;
  for (const auto& watcher : watchers_) watcher->end();
  world_.end();
  return true;
}

void Run::run() {
  const OffloadPool offload(2, [this] { return world_.sleep(1ms); });
  set_up();
  world_.tasks.spawn("observe", check_raft_invariants());
  if (options_.shared) world_.tasks.spawn("admin", manage_members());
  if (!wait_for(60s, [this] { return recovered(); })) {
    world_.violation("no-start", "the servers do not begin to serve");
    return;
  }
  std::vector<int> hosts;
  const std::size_t clients = clients_.size() + api_clients_.size();
  for (std::size_t i = 0; i < clients; ++i) hosts.push_back(100 + static_cast<int>(i));
  for (std::size_t i = 0; i < watchers_.size(); ++i) hosts.push_back(200 + static_cast<int>(i));
  Nemesis nemesis(context_, nodes_, hosts, options_.shared, options_.disabled_faults);
  for (const auto& client : clients_) world_.tasks.spawn("client", client->run());
  for (const auto& client : api_clients_) world_.tasks.spawn("client", client->run());
  for (const auto& watcher : watchers_) world_.tasks.spawn("watcher", watcher->run());
  world_.tasks.spawn("nemesis", nemesis.run());
  if (!world_.run_for(options_.length)) return;
  nemesis.heal();
  if (!world_.run_for(5s)) return;
  context_.stopping = true;
  if (!world_.run_for(8s)) return;
  const Revision before = checker_.newest();
  if (!wait_for(90s, [this] { return recovered(); })) {
    world_.violation("no-recovery", "the servers are healed and do not serve the same state");
    for (const auto& node : nodes_) world_.note("state", node->host(), 0, 0, node->describe());
  }
  world_.note("healed", 0, before);
  check_final_state();
  stopped_ = shut_down();
  if (options_.api) check_api_history(api_history_, checker_, world_);
  checker_.finish();
}

}  // namespace

Outcome run_seed(RunOptions options) {
  auto run = std::make_unique<Run>(std::move(options));
  run->run();
  Outcome outcome = run->outcome();
  // A run that does not finish cannot be destroyed safely.
  if (!run->stopped()) (void)run.release();
  return outcome;
}

RunOptions minimise(RunOptions options, const std::string& rule,
                    const std::function<void(std::string_view)>& report) {
  const auto reproduces = [&](const RunOptions& o) {
    RunOptions silent = o;
    silent.trace = nullptr;
    for (const Violation& v : run_seed(silent).violations) {
      if (v.rule == rule) return true;
    }
    return false;
  };
  for (std::size_t i = 0; i < static_cast<std::size_t>(Fault::last); ++i) {
    RunOptions fewer = options;
    fewer.disabled_faults |= 1U << i;
    if (fewer.disabled_faults == options.disabled_faults || !reproduces(fewer)) continue;
    options = fewer;
    report(fmt::format("happens without {}", name_of(static_cast<Fault>(i))));
  }
  while (options.length > 2s) {
    RunOptions shorter = options;
    shorter.length = options.length * 3 / 4;
    if (!reproduces(shorter)) break;
    options = shorter;
  }
  return options;
}

}  // namespace skiff::sim
