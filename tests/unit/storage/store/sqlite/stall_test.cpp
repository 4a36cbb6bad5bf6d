// Writes while the disk does not complete a sync.
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>
#include <map>

#include "skiff/lib/base/random.hpp"
#include "unit/storage/store/machine.hpp"

namespace skiff::store::testing::stall_test {
namespace {

using Outcome = std::shared_ptr<std::optional<Result<ItemPtr>>>;
using State = std::map<std::string, std::pair<std::string, Revision>>;

// Its value is "at REVISION.".
Op stamped(std::string key, std::optional<Revision> expect = {}) {
  Op op = put(std::move(key), "at .", expect);
  op.revision_slot = 3;
  op.attributes = {{"name", "value"}};
  op.is_volatile = op.key.starts_with("/leases/");
  return op;
}

struct Stalling {
  Stalling() {
    REQUIRE(machine.start().has_value());
    REQUIRE(machine.commit(stamped("/pods/old")).has_value());
    REQUIRE(machine.commit(stamped("/leases/a")).has_value());
  }
  ~Stalling() { resume(); }

  Outcome begin(Op op) {
    auto outcome = std::make_shared<Outcome::element_type>();
    machine.loop.spawn([](Store* store, Op op, Outcome out) -> Task<void> {
      *out = co_await store->commit_one(std::move(op));
    }(machine.store.get(), std::move(op), outcome));
    pass(0s);
    return outcome;
  }
  void pass(Duration time) { machine.loop.clock.run_for(machine.loop.io(), time); }
  void stall() {
    machine.loop.threads = false;  // nothing waits for them
    machine.disk->stall_syncs = true;
  }
  void resume() {
    machine.disk->stall_syncs = false;
    machine.disk->stall_syncs.notify_all();
    machine.loop.threads = true;
    machine.loop.settle();
  }
  State state() const {
    State out;
    const Page page = machine.store->range(Range()).value();
    for (const ItemPtr& item : page.items) out[item->key] = {item->value, item->modified};
    return out;
  }
  std::vector<Revision> logged_revisions_of_pods() {
    std::vector<Revision> out;
    const auto records = machine.loop.run(
        machine.log->history(Range::prefix("/pods/"), 1, machine.store->revision(), 0));
    for (const Record& record : records.value()) out.push_back(record.item->modified);
    return out;
  }

  Directory directory;
  Machine machine{directory.file()};
};

Revision revision_of(const Outcome& outcome) { return outcome->value().value()->modified; }

}  // namespace

TEST_CASE_METHOD(Stalling, "stall: Leases pass a pending write, which follows them once") {
  const auto watch = machine.store->watch({.range = Range()}).value();
  stall();
  const Outcome in_flight = begin(stamped("/pods/old", 2));
  const Outcome queued = begin(stamped("/pods/new", 0));
  const Outcome renewal = begin(stamped("/leases/a", 3));
  pass(1s);
  CHECK_FALSE(renewal->has_value());
  CHECK_FALSE(machine.store->append_error());
  pass(5s);
  REQUIRE(renewal->has_value());
  CHECK(has(machine.store->append_error().value().message, "not completed a write for 6 s"));
  CHECK(machine.commit(stamped("/leases/a", 3)).error().code == Code::conflict);
  const Revision created = machine.commit(stamped("/leases/b", 0)).value()->modified;
  CHECK(machine.store->get("/pods/old").value()->modified == 2);
  CHECK_FALSE((in_flight->has_value() || queued->has_value()));

  resume();
  CHECK_FALSE(machine.store->append_error());
  const std::vector<Revision> order{revision_of(renewal), created, revision_of(in_flight),
                                    revision_of(queued)};
  CHECK(std::ranges::is_sorted(order));
  std::vector<Revision> seen;
  const std::vector<Event> events = watch->poll().value();
  for (const Event& event : events) {
    seen.push_back(event.revision());
    CHECK(event.item->value == fmt::format("at {}.", event.revision()));
    CHECK(event.item->attributes.size() == 1);
  }
  CHECK(seen == order);
  CHECK(logged_revisions_of_pods() == std::vector<Revision>{2, order[2], order[3]});
  const State before = state();
  machine.stop();
  REQUIRE(machine.start().has_value());
  CHECK(state() == before);
  // A watch from before the stall resumes from the log.
  const auto resumed = machine.store->watch({.range = Range::prefix("/pods/"), .after = 3}).value();
  CHECK(machine.loop.run(resumed->next()).value().size() == 2);
  machine.stop();
}

TEST_CASE_METHOD(Stalling, "stall: a Lease passes although the writer before it has given up") {
  stall();
  begin(stamped("/pods/old"));
  machine.loop.spawn([](Store* store, Clock* clock) -> Task<void> {
    co_await race_for(store->commit_one(stamped("/leases/b")), clock->sleep_for(1s));
  }(machine.store.get(), &machine.loop.clock));
  pass(100ms);
  const Outcome renewal = begin(stamped("/leases/a"));
  pass(3s);
  REQUIRE(renewal->has_value());
  CHECK(renewal->value().has_value());
}

TEST_CASE_METHOD(Stalling, "stall: a withdrawn write is checked again, and leaves nothing") {
  stall();
  Op guarded = GENERATE(stamped("/pods/old"), erase("/pods/old"));
  guarded.guards.push_back({Range::key("/leases/a"), 3});
  const Outcome write = begin(std::move(guarded));
  const Outcome renewal = begin(stamped("/leases/a"));
  pass(3s);
  resume();
  CHECK(write->value().error().code == Code::conflict);
  if (GENERATE(false, true)) {
    machine.stop();
  } else {
    machine.crash();
  }
  REQUIRE(machine.start().has_value());
  CHECK(machine.store->get("/pods/old").value()->modified == 2);
  CHECK(machine.commit(stamped("/pods/new")).value()->modified > revision_of(renewal));
}

TEST_CASE_METHOD(Stalling, "stall: no Lease gets a revision that a crash would give out again") {
  stall();
  const Outcome write = begin(stamped("/pods/old"));
  Outcome renewal = begin(stamped("/leases/a"));
  pass(3s);
  Revision newest = 0;
  for (int i = 0; i < 20'000 && renewal->has_value(); ++i) {
    newest = revision_of(renewal);
    renewal = begin(stamped("/leases/a"));
  }
  CHECK(newest == 10'003);
  resume();
  CHECK(revision_of(write) > newest);
  CHECK(revision_of(renewal) > newest);
}

TEST_CASE_METHOD(Stalling, "stall: a slow disk gets more time after each withdrawal") {
  stall();
  Op conditional = stamped("/pods/old");
  conditional.guards.push_back({Range::key("/leases/a"), 3});
  begin(std::move(conditional));  // fails after its withdrawal, so that no append succeeds
  begin(stamped("/leases/a"));
  pass(3s);
  resume();
  stall();
  const Outcome write = begin(stamped("/pods/old"));
  const Outcome renewal = begin(stamped("/leases/a"));
  pass(3s);
  resume();
  CHECK(revision_of(write) < revision_of(renewal));
}

TEST_CASE("stall: after random stalls, the database has what was acknowledged") {
  SeededRandom random(GENERATE(1U, 2U, 3U));
  Stalling box;
  box.machine.options.volatile_interval = 10s;
  box.machine.stop();
  REQUIRE(box.machine.start().has_value());
  std::vector<Outcome> outcomes;
  for (int round = 0; round < 25; ++round) {
    box.stall();
    for (auto n = random.below(8); n > 0; --n) {
      const bool is_lease = random.below(2) == 0;
      Op op = stamped(fmt::format("/{}/{}", is_lease ? "leases" : "pods", random.below(3)));
      if (random.below(4) == 0) op.type = Op::Type::erase;
      outcomes.push_back(box.begin(std::move(op)));
      box.pass(1s * random.below(20));
    }
    box.resume();
  }
  std::vector<Revision> acknowledged{2};
  for (const Outcome& outcome : outcomes) {
    const Result<ItemPtr>& result = outcome->value();
    if (!result) CHECK(result.error().code == Code::not_found);
    if (result && (*result)->key.starts_with("/pods/")) acknowledged.push_back((*result)->modified);
  }
  std::ranges::sort(acknowledged);
  CHECK(box.logged_revisions_of_pods() == acknowledged);
  const State before = box.state();
  box.machine.stop();
  REQUIRE(box.machine.start().has_value());
  CHECK(box.state() == before);
  box.machine.stop();
}

}  // namespace skiff::store::testing::stall_test
