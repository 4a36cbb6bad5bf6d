#include "node.hpp"

#include <fmt/format.h>

#include "node_process.hpp"

namespace skiff::sim {

using store::Range;
using store::Revision;
using store::Store;

namespace {

constexpr Duration kStopTimeout = std::chrono::seconds(60);  // a stop that takes longer is stuck

}  // namespace

Node::Node(World& world, Net& net, Checker& checker, const ClusterConfig& config, int host)
    : clock(world),
      disk(world, clock, host),
      world_(world),
      net_(net),
      checker_(checker),
      config_(config),
      host_(host),
      rng_(world.rng("node" + std::to_string(host))),
      id_(raft::Id(host) * 1000 + 1) {
  if (!config.shared) {
    log_file_.on_survived = [this](const store::Record& r) { checker_.record_committed(host_, r); };
  }
}

Node::~Node() = default;

raft::RaftLog* Node::raft() const { return process_ ? process_->raft : nullptr; }
Store* Node::store() const {
  return process_ && process_->serving ? process_->store.get() : nullptr;
}
bool Node::serving() const { return process_ && process_->serving && !clock.paused(); }

raft::Server Node::address() const {
  return {id_, "https://s" + std::to_string(host_) + ":6443", raft::Role::voter};
}

std::string Node::describe() const {
  if (!process_) return "down";
  std::string out = process_->serving ? "serving" : "opening";
  if (process_->store) out += fmt::format(", revision {}", process_->store->revision());
  const raft::RaftLog* log = process_->raft_opening;
  if (log == nullptr) return out;
  const auto s = log->status();
  out += fmt::format(", {} id {} term {} leader {} last {} committed {} applied {} snapshot {} {}",
                     s.state, s.id, s.term, s.leader, s.last, s.committed, s.applied, s.snapshot,
                     s.failure);
  for (const auto& p : s.servers) {
    out += fmt::format(" [{} {} {} matched {} {}]", p.server.id, p.server.address,
                       raft::name_of(p.server.role), p.matched,
                       p.receiving_snapshot ? "gets a snapshot" : p.failure);
  }
  return out;
}

void Node::run(std::string name, Task<void> task) {
  process_->tasks.spawn(std::move(name), std::move(task));
}

void Node::wipe(raft::Id id) {
  lose_database();
  id_ = id;
  entries_file_ = EntriesFile();
  has_lost_database_ = false;
}

void Node::lose_database() {
  SKIFF_ASSERT(!process_, "a running server's disk is not exchanged");
  world_.note("lose-database", host_);
  has_lost_database_ = true;
  const auto on_survived = log_file_.on_survived;
  log_file_ = LogFile();
  log_file_.on_survived = on_survived;
}

void Node::start(raft::Start start) {
  if (process_) return;
  world_.note("start", host_);
  process_ = std::make_shared<Process>(*this, rng_.seed());
  process_->opening.spawn("open", open(process_, start));
}

std::unique_ptr<store::Log> Node::make_log(const ProcessPtr& p, raft::Start start) {
  DiskLogOptions options;
  options.durable = !config_.shared;
  if (!config_.shared) {
    return inject_bug(config_.bug, make_disk_log(disk, log_file_, p->liveness, options), world_,
                      false);
  }
  options.appended = [this](const std::vector<store::Record>& records) {
    for (const store::Record& r : records) checker_.record_committed(host_, r);
  };
  raft::RaftOptions o;
  o.id = id_;
  o.address = address().address;
  o.start = start;
  o.inner = make_disk_log(disk, log_file_, p->liveness, options);
  o.network = &p->port;
  p->entries = inject_bug(config_.bug, make_disk_entries(disk, entries_file_, p->liveness), world_);
  o.entries = p->entries.get();
  o.retain_bytes = config_.retain_bytes;
  o.lagging_retain_bytes = config_.lagging_retain_bytes;
  o.apply_bytes = config_.apply_bytes;
  o.apply_interval = config_.apply_interval;
  o.max_entry_bytes = config_.max_entry_bytes;
  o.snapshot_chunk_bytes = config_.chunk_bytes;
  o.request_timeout = config_.request_timeout;
  auto log = raft::make_raft_log(p->env, std::move(o));
  if (!log) {
    world_.violation("options", log.error().message);
    return store::make_memory_log();
  }
  p->raft_opening = log->get();
  return inject_bug(config_.bug, std::move(*log), world_, true);
}

// A server that cannot open its files reports the error and is restarted by its supervisor.
Task<void> Node::open(ProcessPtr p, raft::Start start) {
  while (p->liveness->alive) {
    auto opened = co_await Store::open(p->env, make_log(p, start), config_.store);
    if (opened) {
      p->store = std::move(*opened);
      break;
    }
    p->raft_opening = nullptr;
    world_.note("cannot-open", host_, 0, 0, opened.error().message);
    co_await clock.sleep_for(500ms);
  }
  if (!p->liveness->alive) co_return;
  p->raft = p->raft_opening;
  p->last_published = p->loaded = p->store->revision();
  world_.note("open", host_, p->store->revision(), p->store->compacted());
  // The keys that existed before the first watch.
  const auto all = p->store->range(Range{});
  if (all) {
    checker_.read({0, host_, Range{}, all->revision, all->items, false}, {});
  }
  p->reporters.spawn("tap", report_events(p));
  p->serving = true;
  if (config_.api) p->tasks.spawn("API server", start_api(p));
}

// Reports all of this server's events to the checker.
Task<void> Node::report_events(ProcessPtr p) {
  for (;;) {
    store::WatchOptions options;
    options.max_pending = 1'000'000;
    auto watch = p->store->watch(options);
    if (!watch) co_return;
    for (;;) {
      auto events = co_await (*watch)->next();
      if (!events) {
        world_.note("tap-over", host_, 0, 0, events.error().message);
        break;
      }
      for (const store::Event& event : *events) {
        if (event.revision() <= p->last_published) {
          world_.violation("order", fmt::format("server {} shows revision {} after {}", host_,
                                                event.revision(), p->last_published));
        }
        p->last_published = event.revision();
        world_.note("show", host_, event.revision(), event.type == store::Event::Type::erase,
                    event.item->key);
        checker_.record_published(host_, event);
      }
    }
    const auto all = p->store->range(Range{});
    if (all) {
      p->last_published = p->loaded = all->revision;
      checker_.read({0, host_, Range{}, all->revision, all->items, false}, {});
    }
  }
}

void Node::kill() {
  if (!process_) return;
  world_.note("kill", host_);
  world_.count(Count::kills);
  resume();
  const ProcessPtr p = std::exchange(process_, nullptr);
  p->liveness->alive = false;
  p->serving = false;
  log_file_.crash(world_, rng_, host_);
  entries_file_.crash(world_, rng_, host_);
  if (std::exchange(p->stopping, true)) return;  // a graceful stop is under way
  ++pending_teardowns_;
  world_.tasks.spawn("bury", tear_down(p, false));
}

void Node::stop() {
  if (!process_ || !process_->serving || clock.paused()) return;
  world_.note("stop", host_);
  process_->serving = false;
  process_->stopping = true;
  ++pending_teardowns_;
  world_.tasks.spawn("stop", tear_down(process_, true));
}

// Destroys a process after a graceful stop or a kill. Either must finish in time.
Task<void> Node::tear_down(ProcessPtr p, bool graceful) {
  const auto ended = std::make_shared<bool>(false);
  world_.after(kStopTimeout, [this, ended] {
    if (!*ended) {
      world_.violation("stuck", fmt::format("server {} does not stop", host_));
    }
  });
  p->opening.cancel();
  co_await p->opening.join();
  p->tasks.cancel();
  co_await p->tasks.join();
  p->api.reset();
  if (p->store) {
    const auto closed = co_await p->store->close();
    world_.note("closed", host_, closed ? 1 : 0);
    co_await p->reporters.join();
  }
  p->raft = nullptr;
  p->raft_opening = nullptr;
  p->store.reset();
  *ended = true;
  if (graceful && p->liveness->alive) {
    p->liveness->alive = false;
    log_file_.crash(world_, rng_, host_);  // only unfinished writes are in doubt
    entries_file_.crash(world_, rng_, host_);
    if (process_ == p) process_.reset();
  }
  p->entries.reset();
  --pending_teardowns_;
}

void Node::pause() {
  if (!process_ || clock.paused()) return;
  world_.note("pause", host_);
  world_.count(Count::pauses);
  clock.pause();
  net_.hold(host_);
}

void Node::resume() {
  if (!clock.paused()) return;
  world_.note("resume", host_);
  clock.resume();
  net_.release(host_);
}

void Node::receive(std::string frame) {
  if (process_) process_->port.arrived(std::move(frame));
}

}  // namespace skiff::sim
