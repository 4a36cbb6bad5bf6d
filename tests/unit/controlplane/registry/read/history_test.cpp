// Tests reads at earlier revisions, and what the store records for them.
#include <catch2/catch_test_macros.hpp>

#include "unit/controlplane/registry/read/past.hpp"

namespace skiff::test::history_test {
namespace {

TEST_CASE("exact reads return past states, or 410 after compaction") {
  HistoryFixture p;
  const store::Revision created = p.make("c", "alice");
  const store::Revision changed = p.change("c", "y", "bob");
  const store::Revision removed = p.remove("c");
  const Target one{&maps(), "default", "c", ""};
  const Target all{&maps(), "default", "", ""};
  registry::ListOptions o;
  o.resource_version_match = "Exact";
  const auto at = [&](store::Revision r) {
    o.resource_version = std::to_string(r);
    return p.run(p.registry->fetch(one, o));
  };
  CHECK(HistoryFixture::value_of(at(created).value()) == "x");
  CHECK(HistoryFixture::value_of(at(changed).value()) == "y");
  CHECK(at(removed).error().code == Code::not_found);
  CHECK(at(removed + 1000).error().code == Code::timeout);
  o.resource_version = std::to_string(created);
  const auto listed = p.run(p.registry->fetch_list(all, o));
  REQUIRE(listed.value().items.size() == 1);
  CHECK(HistoryFixture::value_of(listed.value().items[0]) == "x");
  CHECK(listed.value().revision == created);
  p.make("d", "alice");
  REQUIRE(p.run(p.store->compact(p.store->revision())).has_value());
  CHECK(at(created).error().code == Code::expired);
  const auto gone = p.run(p.registry->fetch_list(all, o));
  CHECK(gone.error().code == Code::expired);
  CHECK(gone.error().message == "The resourceVersion for the provided list is too old.");
}

Task<Result<registry::ItemPtr>> empty_task() { co_return registry::ItemPtr(); }

// How many turns of the loop `task` takes.
int turns(HistoryFixture& p, Task<Result<registry::ItemPtr>> task) {
  p.settle();
  bool done = false;
  asio::co_spawn(p.io, std::move(task),
                 [&](std::exception_ptr, Result<registry::ItemPtr> r) { done = r.has_value(); });
  int turns = 0;
  for (; !done && turns < 1000; ++turns) {
    p.io.restart();
    p.io.poll_one();
  }
  return turns;
}

TEST_CASE("a fresh read waits only if the store may lag") {
  HistoryFixture p;
  p.make("c", "alice");
  const Target one{&maps(), "default", "c", ""};
  const bool waits = turns(p, p.registry->fetch(one, {})) != turns(p, empty_task());
  CHECK(waits == p.store->may_lag());
}

TEST_CASE("the author of many writes is one string") {
  HistoryFixture p;
  p.make("a", "alice");
  p.make("b", "alice");
  const auto records = p.run(p.store->history(store::Range::prefix("/core/configmaps/default/"),
                                              p.store->compacted(), p.store->revision(), 0))
                           .value();
  REQUIRE(records.size() >= 2);
  CHECK(records[records.size() - 1].author.get() == records[records.size() - 2].author.get());
}

}  // namespace
}  // namespace skiff::test::history_test
