// What a transaction guarantees, whatever the store's log is.
#pragma once

#include <catch2/catch_test_macros.hpp>

#include "skiff/storage/store/store.hpp"

namespace skiff::test {

// "a=1 b=2 ", without the keys' prefix.
inline std::string state_of(const store::Store& store, store::Revision at = 0) {
  std::string text;
  const store::Page page = store.range(store::Range::prefix("/t/"), 0, at).value();
  for (const store::ItemPtr& item : page.items)
    text += item->key.substr(3) + "=" + item->value + " ";
  return text;
}

// `one` and `other` are servers of one empty cluster, or the same. Leaves the state "b=2 n=2 ".
inline Task<void> check_transactions(store::Store* one, store::Store* other) {
  using store::Op;
  const store::Range range = store::Range::prefix("/t/");
  const store::Revision start = other->revision();
  const auto watch = other->watch({.range = range}).value();
  Op op{.key = "/t/a", .value = "1", .expect = 0, .increments = {{.key = "/t/n"}}};
  op.puts = {{.key = "/t/b", .value = "1", .expect = 0}};
  op.expect = (co_await one->commit({op}))[0].value()->modified;
  const store::Revision first = one->revision();
  CHECK(state_of(*one) == "a=1 b=1 n=1 ");

  op.type = Op::Type::erase;
  op.puts = {{.key = "/t/b", .value = "2", .expect = one->get("/t/b").value()->modified}};
  op.increments[0].tolerance = 1;
  std::vector<Op> bad(7, op);
  bad[0].expect = 1;
  bad[1].puts[0].expect = 0;
  bad[2].puts[0].key = "/t/absent";
  bad[3].increments[0].tolerance = 0;
  bad[4].guards = {{store::Range::key("/t/b"), 0}};
  bad[5].increments[0].key = "/t/b";
  bad[6].puts[0].expect.reset();
  const auto refused = co_await other->commit(bad);
  for (std::size_t i = 0; i < bad.size(); ++i) {
    CHECK((!refused[i] && refused[i].error().code == (i < 5 ? Code::conflict : Code::bad_request)));
  }
  CHECK(other->revision() == first);

  const store::ItemPtr erased = (co_await other->commit({op}))[0].value();
  CHECK(erased->key == "/t/a");
  CHECK(state_of(*other) == "b=2 n=2 ");
  CHECK(state_of(*other, first) == "a=1 b=1 n=1 ");
  CHECK(state_of(*other, start) == "");
  // This watch, and the history below, are read one revision at a time.
  const auto resumed = other->watch({.range = range, .after = start, .max_pending = 1}).value();
  for (store::Watch* reader : {watch.get(), resumed.get()}) {
    std::string keys;
    for (auto events = reader->poll(); !events.value().empty(); events = reader->poll()) {
      for (const store::Event& event : *events) keys += event.item->key.back();
    }
    CHECK(keys == "abnabn");
  }
  std::string keys;
  for (store::Revision after = start; after < other->revision();) {
    const auto records = (co_await other->history(range, after, 0, 1)).value();
    for (const store::Record& record : records) keys += record.item->key.back();
    after = records.back().item->modified;
  }
  CHECK(keys == "abnabn");
}

// Of concurrent transactions on two servers, exactly those within the tolerance commit.
inline Task<void> check_concurrent_increments(store::Store* one, store::Store* other) {
  const auto write = [](store::Store* server, std::string key) -> Task<void> {
    co_await server->commit({{.key = key, .expect = 0, .increments = {{"/counter", 0, 20, 2}}}});
  };
  TaskGroup group(co_await asio::this_coro::executor);
  for (char c = 'a'; c <= 'z'; ++c)
    group.spawn("write", write(c % 2 == 0 ? one : other, std::string("/c/") + c));
  co_await group.join();
  (co_await one->barrier()).value();
  CHECK(one->range(store::Range::prefix("/c/")).value().items.size() == 11);
  CHECK(one->get("/counter").value()->value == "22");
}

}  // namespace skiff::test
