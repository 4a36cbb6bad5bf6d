// An in-process Raft cluster in virtual time, with a partitionable network and disks that survive
// crashes.
#pragma once

#include <algorithm>
#include <catch2/catch_test_macros.hpp>
#include <map>
#include <set>

#include "skiff/storage/raft/raft.hpp"
#include "skiff/storage/store/format.hpp"
#include "storage/segments.hpp"
#include "support/loop.hpp"

namespace skiff::raft::test {

using store::Op;
using store::Record;
using store::Records;
using store::Revision;

// --- Network: 1 ms from anyone to anyone.

struct Links {
  explicit Links(skiff::test::Loop& l) : loop(l), group(l.io.get_executor()) {}
  ~Links() {
    group.cancel();
    loop.run();
  }
  skiff::test::Loop& loop;
  TaskGroup group;
  std::map<Id, Network::Receiver> receivers;
  std::set<std::pair<Id, Id>> cut;  // one way
  int drop_one_in = 0;
  bool twice = false;
  std::size_t sent = 0;
  std::size_t large = 0;  // excluding heartbeats

  void isolate(Id id, const std::vector<Id>& all) {
    for (const Id other : all) {
      cut.insert({id, other});
      cut.insert({other, id});
    }
  }
  Task<void> deliver(Id to, std::string frame) {
    co_await loop.clock.sleep_for(1ms);
    const auto it = receivers.find(to);
    if (it != receivers.end() && it->second) it->second(std::move(frame));
  }
};

class FakeNetwork final : public Network {
 public:
  FakeNetwork(Links& links, Id self) : links_(links), self_(self) {}
  ~FakeNetwork() override { links_.receivers.erase(self_); }
  bool send(const Server& to, std::string frame) override {
    ++links_.sent;
    if (frame.size() > 1000) ++links_.large;
    if (links_.cut.count({self_, to.id}) != 0) return true;
    if (links_.drop_one_in != 0 &&
        links_.loop.random.below(static_cast<std::uint64_t>(links_.drop_one_in)) == 0) {
      return true;
    }
    if (links_.twice) links_.group.spawn("frame", links_.deliver(to.id, frame));
    links_.group.spawn("frame", links_.deliver(to.id, std::move(frame)));
    return true;
  }
  void set_receiver(Receiver receiver) override { links_.receivers[self_] = std::move(receiver); }
  void set_peers(const Servers& peers) override { peers_ = peers; }
  Servers peers_;

 private:
  Links& links_;
  Id self_;
};

// --- Disks.

struct Disk {
  Entries::Loaded entries;
  std::vector<Record> records;  // of the inner log, in order
  store::Recovered floor;       // from the last snapshot
  std::size_t synced = 0;       // of `records`
  bool full = false;
  bool database_full = false;
  Duration latency = 1ms;  // of a write of entries
  Clock* slow = nullptr;   // if set, an append of the inner log takes a second, a replacement 20
  bool corrupt = false;    // replay of the inner log fails after its first record
  int replacements = 0;
  int set_aside = 0;
  int writes = 0;
  std::string directory;  // if set, the entries are in files there
  bool dead = false;      // of a process that has crashed
  std::vector<std::string> repairs;
};

class FakeEntries final : public Entries {
 public:
  FakeEntries(Clock& clock, std::shared_ptr<Disk> disk) : clock_(clock), disk_(std::move(disk)) {}
  Task<Result<Loaded>> load() override { co_return disk_->entries; }
  Task<Result<void>> write(Batch batch) override {
    co_await clock_.sleep_for(disk_->latency);
    if (disk_->full) co_return Error{Code::unavailable, "the disk is full"};
    ++disk_->writes;
    const bool fits = apply_batch(disk_->entries, std::move(batch));
    REQUIRE(fits);
    co_return Result<void>();
  }
  Task<Result<std::string>> rewrite(Loaded) override { co_return invalid("nothing is damaged"); }
  Task<Result<std::string>> check() override { co_return std::string(); }
  Task<Result<void>> close() override { co_return Result<void>(); }

 private:
  Clock& clock_;
  std::shared_ptr<Disk> disk_;
};

// Real segment files in `Disk::directory`, written in virtual time.
class FileEntries final : public Entries {
 public:
  FileEntries(Clock& clock, std::shared_ptr<Disk> disk) : clock_(clock), disk_(std::move(disk)) {}
  Task<Result<Loaded>> load() override {
    EntriesOptions options{disk_->directory, 8192, disk_->writes > 0};
    options.make_damaged_directory = [path = disk_->directory + "-damaged"] { return path; };
    SKIFF_CO_TRY(segments_, Segments::open(std::move(options), {}));
    co_return segments_->load();
  }
  Task<Result<void>> write(Batch batch) override {
    co_await clock_.sleep_for(disk_->latency);
    if (disk_->dead) co_return Result<void>();
    if (disk_->full) co_return unavailable("the disk is full");
    ++disk_->writes;
    co_return segments_->write(batch);
  }
  Task<Result<std::string>> rewrite(Loaded content) override {
    co_return segments_->rewrite(content);
  }
  Task<Result<std::string>> check() override {
    Segments::Check check;
    while (!check.done) SKIFF_CO_CHECK(segments_->check_step(check));
    co_return check.damage;
  }
  Task<Result<void>> close() override {
    const std::unique_ptr<Segments> segments = std::move(segments_);
    co_return segments && !disk_->dead ? segments->close() : Result<void>();
  }

 private:
  Clock& clock_;
  std::shared_ptr<Disk> disk_;
  std::unique_ptr<Segments> segments_;
};

class FakeInner final : public store::Log {
 public:
  explicit FakeInner(std::shared_ptr<Disk> disk) : disk_(std::move(disk)) {}
  Task<Result<Recovered>> replay(std::function<void(Record)> each) override {
    std::map<std::string, Record> newest;
    Recovered out = disk_->floor;
    for (const Record& r : disk_->records) {
      newest.insert_or_assign(r.item->key, r);
      out.revision = std::max(out.revision, r.item->modified);
    }
    for (auto& [key, r] : newest) {
      if (!r.erase) each(r);
      if (disk_->corrupt) co_return make_error(Code::internal, store::kDamagedDatabase, "corrupt");
    }
    co_return out;
  }
  Task<Result<void>> append(Records records) override {
    if (disk_->slow != nullptr) co_await disk_->slow->sleep_for(1s);
    if (disk_->database_full) co_return Error{Code::unavailable, "the disk is full"};
    for (const Record& r : *records) {
      REQUIRE((disk_->records.empty() || r.item->modified > disk_->records.back().item->modified));
      REQUIRE_FALSE(r.is_volatile);
      disk_->records.push_back(r);
    }
    co_return Result<void>();
  }
  Task<Result<std::vector<Record>>> history(store::Range range, Revision after, Revision until,
                                            std::size_t) override {
    std::vector<Record> out;
    for (const Record& r : disk_->records) {
      if (r.item->modified > after && r.item->modified <= until && range.contains(r.item->key)) {
        out.push_back(r);
      }
    }
    co_return out;
  }
  Task<Result<std::vector<Record>>> state(store::Range range, Revision at,
                                          std::size_t limit) override {
    std::map<std::string, Record> newest;
    for (const Record& r : disk_->records) {
      if (r.item->modified <= at && range.contains(r.item->key)) {
        newest.insert_or_assign(r.item->key, r);
      }
    }
    std::vector<Record> out;
    for (auto& [key, r] : newest) {
      if (!r.erase && (limit == 0 || out.size() < limit)) out.push_back(r);
    }
    co_return out;
  }
  Revision compacted() const override { return disk_->floor.compacted; }
  Task<Result<void>> compact(Revision) override { co_return Result<void>(); }
  Task<Result<void>> sync() override {
    disk_->synced = disk_->records.size();
    co_return Result<void>();
  }
  Task<Result<void>> close() override { co_return Result<void>(); }
  Task<Result<void>> replace(Recovered at, std::vector<Record> state) override {
    if (disk_->slow != nullptr) co_await disk_->slow->sleep_for(20s);
    ++disk_->replacements;
    std::sort(state.begin(), state.end(),
              [](const Record& a, const Record& b) { return a.item->modified < b.item->modified; });
    disk_->records = std::move(state);
    disk_->synced = 0;
    disk_->floor = at;
    co_return Result<void>();
  }

 private:
  std::shared_ptr<Disk> disk_;
};

// --- A listener that records what is delivered.

class FakeListener final : public store::LogListener {
 public:
  store::Log* log = nullptr;
  std::map<std::string, std::string> values;
  Revision revision = 0;
  Revision given = 0;
  std::map<std::string, Revision> revisions;
  int delivered = 0;
  int replaced = 0;
  std::vector<std::string> leaders;

  void publish(const std::vector<Record>& records) {
    for (const Record& r : records) {
      REQUIRE(r.item->modified > revision);
      revision = r.item->modified;
      revisions[r.item->key] = revision;
      if (r.erase) {
        values.erase(r.item->key);
      } else {
        values[r.item->key] = r.item->value;
      }
    }
  }
  void deliver(Records records) override {
    ++delivered;
    publish(*records);
  }
  void replace(store::Recovered at, std::vector<Record> state) override {
    ++replaced;
    values.clear();
    for (const Record& r : state) values[r.item->key] = r.item->value;
    revision = at.revision;
  }
  void leader_changed() override {
    static const char* const kNames[] = {"here", "elsewhere", "nobody"};
    leaders.emplace_back(kNames[static_cast<int>(log->leader_role())]);
  }
  Task<std::vector<Result<Revision>>> commit_forwarded(std::vector<Op> ops) override {
    std::vector<Record> records;
    given = std::max(given, revision);
    for (Op& op : ops) {
      auto item = std::make_shared<store::Item>();
      item->key = op.key;
      item->value = op.value;
      item->attributes = op.attributes;
      item->modified = ++given;
      Record r;
      r.previous = revisions[op.key];
      r.item = item;
      r.erase = op.type == Op::Type::erase;
      r.is_volatile = op.is_volatile;
      r.author = op.author;
      records.push_back(std::move(r));
    }
    std::vector<Result<Revision>> out;
    auto shared = std::make_shared<const std::vector<Record>>(std::move(records));
    const auto outcome = co_await log->append(shared);
    for (const Record& r : *shared) {
      if (outcome) {
        out.emplace_back(r.item->modified);
      } else {
        out.emplace_back(outcome.error());
      }
    }
    if (outcome) publish(*shared);
    co_return out;
  }
};

// --- A server.

struct Node {
  Id id = 0;
  std::shared_ptr<Disk> disk = std::make_shared<Disk>();
  std::unique_ptr<FakeNetwork> network;
  std::unique_ptr<Entries> entries;
  std::unique_ptr<FakeListener> listener;
  std::unique_ptr<RaftLog> log;
};

struct Cluster {
  skiff::test::Loop loop;
  Links links{loop};
  std::map<Id, Node> nodes;
  std::size_t retain_bytes = 8U << 20U;
  std::size_t lagging_retain_bytes = 64U << 20U;
  std::size_t apply_bytes = 1U << 20U;
  std::size_t chunk_bytes = 512U << 10U;
  std::size_t entry_bytes = 1U << 20U;
  bool power_cuts = false;
  std::function<void(Overruled)> on_overruled;

  ~Cluster() {
    for (auto& [id, node] : nodes) stop(id);
  }

  // Runs `task` to completion while virtual time advances.
  template <class T>
  T wait(Task<T> task, Duration limit = 60s) {
    std::optional<T> out;
    TaskGroup group(loop.io.get_executor());
    auto run = [](Task<T> t, std::optional<T>& o) -> Task<void> {
      o.emplace(co_await std::move(t));
    };
    group.spawn("waited for", run(std::move(task), out));
    const TimePoint end = loop.clock.now() + limit;
    while (!out && loop.clock.now() < end) loop.run(1ms);
    REQUIRE(out.has_value());
    loop.run();
    return std::move(*out);
  }

  static std::string address(Id id) { return "https://10.0.0." + std::to_string(id) + ":6443"; }

  Result<store::Recovered> start(Id id, Start how) {
    Node& node = nodes[id];
    node.id = id;
    node.network = std::make_unique<FakeNetwork>(links, id);
    node.entries = std::make_unique<FakeEntries>(loop.clock, node.disk);
    if (!node.disk->directory.empty())
      node.entries = std::make_unique<FileEntries>(loop.clock, node.disk);
    node.listener = std::make_unique<FakeListener>();
    RaftOptions options;
    options.id = id;
    options.address = address(id);
    options.start = how;
    options.inner = std::make_unique<FakeInner>(node.disk);
    options.recreate_inner = [disk = node.disk]() -> Result<std::unique_ptr<store::Log>> {
      ++disk->set_aside;
      disk->records.clear();
      disk->floor = {};
      disk->synced = 0;
      disk->corrupt = false;
      return std::unique_ptr<store::Log>(std::make_unique<FakeInner>(disk));
    };
    options.on_entries_repaired = [disk = node.disk](std::string what) {
      disk->repairs.push_back(std::move(what));
    };
    options.on_overruled = on_overruled;
    options.network = node.network.get();
    options.entries = node.entries.get();
    options.retain_bytes = retain_bytes;
    options.lagging_retain_bytes = lagging_retain_bytes;
    options.apply_bytes = apply_bytes;
    options.snapshot_chunk_bytes = chunk_bytes;
    options.max_entry_bytes = entry_bytes;
    auto created = make_raft_log(loop.env, std::move(options));
    REQUIRE(created.has_value());
    node.log = std::move(*created);
    node.listener->log = node.log.get();
    node.log->attach(*node.listener);
    auto open = [](FakeListener* u) -> Task<Result<store::Recovered>> {
      auto recovered =
          co_await u->log->replay([u](Record r) { u->values[r.item->key] = r.item->value; });
      if (recovered) u->revision = recovered->revision;
      co_return recovered;
    };
    return wait(open(node.listener.get()));
  }

  void stop(Id id) {
    Node& node = nodes[id];
    if (!node.log) return;
    const auto closed = wait(node.log->close());
    node.log.reset();
    node.network.reset();
  }

  // It sends no more frames and writes nothing to its disk.
  void crash(Id id) {
    Node& node = nodes[id];
    if (!node.log) return;
    auto after = std::make_shared<Disk>(*node.disk);
    std::swap(*node.disk, *after);  // the old process writes to a discarded copy
    const auto before = links.cut;
    links.isolate(id, ids());
    links.receivers.erase(id);
    auto dead = node.disk;
    node.disk = std::make_shared<Disk>(*after);
    dead->dead = true;
    if (power_cuts) {  // only a prefix of the inner log's unsynced data survives
      const std::size_t kept = node.disk->records.size() - node.disk->synced;
      node.disk->records.resize(node.disk->synced + loop.random.below(kept + 1));
    }
    (void)wait(node.log->close());
    node.log.reset();
    node.network.reset();
    links.cut = before;
  }

  std::vector<Id> ids() const {
    std::vector<Id> out;
    for (const auto& [id, node] : nodes) out.push_back(id);
    return out;
  }

  // 0: none that is ready.
  Id leader() const {
    for (const auto& [id, node] : nodes) {
      if (node.log && node.log->leader_role() == store::LeaderRole::leader) return id;
    }
    return 0;
  }
  Id wait_leader(Duration limit = 10s) {
    const TimePoint end = loop.clock.now() + limit;
    while (leader() == 0 && loop.clock.now() < end) loop.run(1ms);
    return leader();
  }

  Result<Revision> put(Id at, std::string key, std::string value, bool is_volatile = false) {
    Node& node = nodes[at];
    Op op;
    op.key = std::move(key);
    op.value = std::move(value);
    op.is_volatile = is_volatile;
    std::vector<Op> ops;
    ops.push_back(std::move(op));
    auto results = node.log->leader_role() == store::LeaderRole::leader
                       ? wait(node.listener->commit_forwarded(std::move(ops)))
                       : wait(node.log->forward(std::move(ops)));
    REQUIRE(results.size() == 1);
    return results.front();
  }

  // 1, 2, 3... as voters; 1 leads.
  void make(Id count) {
    REQUIRE(start(1, Start::bootstrap).has_value());
    REQUIRE(wait_leader() == 1);
    for (Id id = 2; id <= count; ++id) {
      REQUIRE(start(id, Start::join).has_value());
      Server server;
      server.id = id;
      server.address = address(id);
      const auto added = wait(nodes[1].log->add(server));
      INFO((added ? "" : added.error().message));
      REQUIRE(added.has_value());
      const auto promoted = wait(nodes[1].log->promote(id));
      INFO((promoted ? "" : promoted.error().message));
      REQUIRE(promoted.has_value());
    }
    loop.run(500ms);
  }
};

}  // namespace skiff::raft::test
