// Transactions over several keys. The simulation checks them on Raft, and integration.etcd on etcd.
#include "fixture_shared.hpp"
#include "machine.hpp"
#include "skiff/storage/store/snapshot.hpp"
#include "support/transactions.hpp"

namespace skiff::store::testing::transaction_test {

using skiff::test::state_of;

Task<bool> check_all(Store* one, Store* other) {
  co_await skiff::test::check_transactions(one, other);
  co_await skiff::test::check_concurrent_increments(one, other);
  co_return true;
}

TEST_CASE("transactions on SQLite survive a crash") {
  const Directory directory;
  Machine machine(directory.file());
  machine.start().value();
  machine.loop.run(check_all(machine.store.get(), machine.store.get()));
  machine.crash();
  machine.start().value();
  CHECK(state_of(*machine.store) == "b=2 n=2 ");
}

TEST_CASE("transactions on a leader and a follower") {
  Loop loop;
  const auto state = std::make_shared<SharedState>(loop.executor());
  const auto open = [&](int n) {
    return loop.run(Store::open(loop.env(), std::make_unique<SharedLog>(state, n), {})).value();
  };
  const auto leader = open(1), follower = open(2);
  loop.run(check_all(leader.get(), follower.get()));
}

TEST_CASE("transactions that conflict with a failed append are not reported as conflicts") {
  Loop loop;
  const auto log = std::make_shared<FakeLog::Control>(loop.executor());
  const auto store = loop.run(Store::open(loop.env(), std::make_unique<FakeLog>(log), {})).value();
  const std::vector<Op> both = {{.key = "/t/a", .increments = {{.key = "/t/n"}}},
                                {.key = "/t/b", .increments = {{.key = "/t/n"}}}};
  log->failure = unavailable("disk full");
  for (const auto& result : loop.run(store->commit(both)))
    CHECK(result.error().code == Code::unavailable);
  CHECK(state_of(*store) == "");
  log->failure.reset();
  CHECK(loop.run(store->commit(both))[1].error().code == Code::conflict);
  CHECK(state_of(*store) == "a= n=1 ");
}

TEST_CASE("transactions whose keys share a revision reach a slow watch and a snapshot") {
  constexpr Revision kLast = 3000;  // more changes than a watch reads at once
  Loop loop;
  const auto state = std::make_shared<SharedState>(loop.executor());
  const auto store =
      loop.run(Store::open(loop.env(), std::make_unique<SharedLog>(state, 2), {})).value();
  for (Revision revision = 2; revision <= kLast; ++revision) {
    std::vector<Record> records;
    for (const char* key : {"/t/a", "/t/b", "/skiff/n"}) {
      records.push_back({.item = std::make_shared<Item>(Item{key, "", 2, revision, {}, {}})});
    }
    state->commit(std::move(records), 0);
  }
  const auto watch = store->watch({.after = 1}).value();
  loop.run(store->compact(kLast)).value();
  CHECK(watch->poll().value().size() == 3 * (kLast - 1));

  const Directory directory;
  CHECK(loop.run(save_snapshot(loop.env(), *store, directory.file(), {})).value().revision ==
        kLast + 2);
  std::vector<Revision> revisions;
  load_snapshot(directory.file(), {}, [&](const Record& record) {
    revisions.push_back(record.item->modified);
  }).value();
  CHECK(revisions == std::vector{kLast + 2, kLast, kLast + 1});
}

}  // namespace skiff::store::testing::transaction_test
