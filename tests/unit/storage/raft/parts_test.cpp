// Tests each Raft log component in isolation, including that contract violations abort.
#include <sys/wait.h>
#include <unistd.h>
#include <catch2/catch_test_macros.hpp>
#include <csignal>

#include "core.hpp"
#include "leadership_rounds.hpp"
#include "local_appends.hpp"
#include "peers.hpp"
#include "requests.hpp"
#include "storage/disk_queue.hpp"
#include "storage/entry_window.hpp"
#include "storage/inner_log.hpp"
#include "support/loop.hpp"
#include "transfers.hpp"

namespace parts_test {

using namespace skiff;
using namespace skiff::raft;

namespace {

// In a child, since a broken invariant ends the process.
template <class F>
bool asserts(F breaks) {
  const pid_t child = ::fork();
  if (child == 0) {
    ::close(2);
    std::signal(SIGABRT, SIG_DFL);  // disables Catch2's signal handler
    breaks();
    ::_exit(0);
  }
  int status = 0;
  ::waitpid(child, &status, 0);
  return WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT;
}

Entry entry(Term term, std::size_t bytes = 40) {
  Entry out;
  out.term = term;
  out.data = std::make_shared<const std::string>(bytes, 'x');
  return out;
}

store::Record record(store::Revision revision, std::string key, store::Revision previous = 0) {
  auto item = std::make_shared<store::Item>();
  item->key = std::move(key);
  item->modified = revision;
  store::Record out;
  out.item = std::move(item);
  out.previous = previous;
  return out;
}

struct Components {
  skiff::test::Loop loop;
  Executor executor = loop.env.executor;
  skiff::test::Tasks tasks{loop};

  // Whether the task has come to its end by now.
  std::shared_ptr<bool> start(Task<void> task) {
    auto done = std::make_shared<bool>(false);
    auto run = [](Task<void> t, std::shared_ptr<bool> d) -> Task<void> {
      co_await std::move(t);
      *d = true;
    };
    tasks.group.spawn("part", run(std::move(task), done));
    loop.run();
    return done;
  }
};

struct RecordingNetwork final : Network {
  bool send(const Server&, std::string frame) override {
    frames.push_back(std::move(frame));
    return true;
  }
  void set_receiver(Receiver) override {}
  void set_peers(const Servers&) override {}
  std::vector<std::string> frames;
};

}  // namespace

TEST_CASE("in-memory entries have no gaps or decreasing terms") {
  EntryWindow window;
  const std::vector<Entry> entries{entry(1), entry(1), entry(3)};
  window.reset(5, entries);
  CHECK(window.last() == 7);
  CHECK(window.bytes() == 600);
  CHECK(window.term_of(7) == 3);
  CHECK(window.term_of(8) == 0);
  window.truncate(6);
  CHECK(window.last() == 5);
  window.add(6, entry(2));
  window.discard_before(6);
  CHECK(window.first() == 6);
  CHECK(window.bytes() == 200);
  window.discard_before(7);
  CHECK(window.empty());
  CHECK(window.last() == 6);
  CHECK(asserts([&] { window.add(8, entry(2)); }));
  CHECK(asserts([&] { window.discard_before(8); }));
  CHECK(asserts([&] { window.at(6); }));
  window.add(7, entry(2));
  CHECK(asserts([&] { window.add(8, entry(1)); }));
}

TEST_CASE("entries are retained for lagging followers, within limits") {
  EntryWindow window;
  window.reset(1, std::vector<Entry>(10, entry(1)));  // 200 bytes each
  CHECK(window.retained(10, 10, 300, 1000).entries == 2);
  CHECK(window.retained(10, 7, 300, 1000).entries == 4);   // 7 to 10
  CHECK(window.retained(10, 1, 300, 1000).entries == 5);   // as much as is allowed
  CHECK(window.retained(10, 1, 300, 9000).entries == 10);  // all
  CHECK(window.retained(4, 4, 300, 1000).bytes == 400);
}

TEST_CASE_METHOD(Components, "queued requests become one write") {
  DiskQueue disk(executor);
  HardState state;
  state.term = 3;
  state.vote = 7;
  disk.loaded(state, {});
  const std::vector<Entry> three{entry(3), entry(3), entry(3)};
  const std::vector<Entry> one{entry(4)};
  disk.put_entries(10, three);
  state.term = 4;
  state.vote = 0;
  disk.put_state(state);
  const std::uint64_t last = disk.put_entries(12, one);  // in place of the third
  std::optional<DiskQueue::Write> write;
  auto take = [](DiskQueue* d, std::optional<DiskQueue::Write>* out) -> Task<void> {
    out->emplace(co_await d->take());
  };
  REQUIRE(*start(take(&disk, &write)));
  CHECK(write->number == last);
  CHECK(write->batch.state->term == 4);
  REQUIRE(write->batch.entries.size() == 3);
  CHECK(write->batch.entries.back().term == 4);
  const auto idle = start(disk.wait_idle());
  CHECK_FALSE(*idle);
  disk.written(last);
  loop.run();
  CHECK(*idle);

  state.vote = 8;
  disk.put_state(state);
  CHECK(asserts([&] {  // one server, two votes in a term
    state.vote = 9;
    disk.put_state(state);
  }));
  CHECK(asserts([&] {
    state.term = 3;
    disk.put_state(state);
  }));
  disk.put_entries(13, one);
  CHECK(asserts([&] { disk.put_entries(15, one); }));
}

TEST_CASE("a message is not sent before the state that it reports is durable") {
  RecordingNetwork network;
  Outbox outbox(network);
  const Server to{2, "https://b:1", Role::voter};
  outbox.send(to, "before");
  outbox.hold_until(3);
  outbox.send(to, "vote");
  outbox.hold_until(4);
  outbox.send(to, "another");
  CHECK(network.frames == std::vector<std::string>{"before"});
  outbox.written(3);
  CHECK(network.frames == std::vector<std::string>{"before", "vote"});
  CHECK(asserts([&] { outbox.hold_until(3); }));
  outbox.written(9);
  CHECK(outbox.waiting() == 0);
}

TEST_CASE_METHOD(Components, "nothing later is applied before an append has resumed") {
  int changes = 0;
  LocalAppends appends(executor, [&] { ++changes; });
  appends.submit(5);
  CHECK(asserts([&] { appends.submit(5); }));
  // Waits for its append as the store does.
  auto wait = [](LocalAppends* all, LocalAppends::Span span, Result<void>* out) -> Task<void> {
    const auto ticket = all->add(span, 100);
    *out = co_await ticket.outcome();
  };
  Result<void> one = Error{Code::internal, "none yet"};
  Result<void> two;
  Result<void> three;
  const auto first = start(wait(&appends, {3, 4}, &one));
  const auto second = start(wait(&appends, {5, 5}, &two));
  const auto third = start(wait(&appends, {6, 7}, &three));
  CHECK(appends.bytes() == 300);
  REQUIRE(appends.waiting_for(3));
  CHECK(appends.waiting_for(3)->last == 4);
  CHECK_FALSE(appends.waiting_for(2));
  CHECK(asserts([&] { appends.add({7, 8}, 1); }));

  appends.succeed({3, 4});
  const auto waiter_resumed = start(appends.wait_for_waiters());
  CHECK((*first && *waiter_resumed && one));
  appends.fail(6, {Code::unavailable, "another leads"});
  CHECK(appends.failing());  // notified, but not yet resumed
  loop.run();
  CHECK((*third && !three && !appends.failing()));
  CHECK_FALSE(*second);
  CHECK(appends.bytes() == 100);

  // A cancelled caller gets no result; its entry is applied like another server's.
  tasks.group.cancel();
  loop.run();
  CHECK_FALSE(appends.waiting_for(5));
  appends.erase_abandoned(5);
  CHECK(appends.bytes() == 0);
  CHECK(changes > 0);
}

TEST_CASE_METHOD(Components, "a response reaches its requester once") {
  Requests requests(executor, 41);
  {
    Requests::PendingRequest request = requests.open();
    CHECK(request.number() == 41);
    requests.respond(40, OpResults{});  // nobody's
    requests.respond(41, OpResults{store::Revision{7}});
    requests.respond(41, Error{Code::unavailable, "once more"});
    requests.fail_all({Code::unavailable, "too late"});
    Result<void> outcome = Error{Code::internal, "none yet"};
    auto wait = [](Requests::PendingRequest* q, Result<void>* out) -> Task<void> {
      *out = co_await q->responded();
    };
    CHECK(*start(wait(&request, &outcome)));
    CHECK(outcome.has_value());
    CHECK(request.take_results().front().value() == 7);
  }
  CHECK(requests.size() == 0);

  SeenRequests seen;
  CHECK(seen.insert(1, 5));
  CHECK(seen.insert(2, 5));
  CHECK_FALSE(seen.insert(1, 5));
  for (std::uint64_t i = 0; i < SeenRequests::kCapacity; ++i) seen.insert(3, i);
  CHECK(seen.insert(1, 5));  // too old to be in the window
}

TEST_CASE_METHOD(Components, "a read waits for a round that began after it") {
  LeadershipRounds rounds(executor);
  CHECK_FALSE(rounds.begin(loop.clock.now(), {1}));  // nobody waits
  const WaiterPtr early = rounds.wait_for_next();
  REQUIRE(rounds.begin(loop.clock.now(), {1}));
  const WaiterPtr late = rounds.wait_for_next();
  CHECK_FALSE(rounds.confirm(rounds.number() + 1, 2, 3));
  CHECK_FALSE(rounds.confirm(rounds.number(), 1, 3));  // a repeated vote is no majority
  CHECK(rounds.confirm(rounds.number(), 2, 3));
  CHECK(early->done);
  CHECK_FALSE(late->done);
  REQUIRE(rounds.begin(loop.clock.now(), {1}));
  CHECK(asserts([&] { rounds.begin(loop.clock.now(), {1}); }));
  CHECK_FALSE(rounds.abandon_if_expired(loop.clock.now(), 1s));
  CHECK(rounds.abandon_if_expired(loop.clock.now() + 1s, 1s));
  CHECK_FALSE(late->done);  // it waits for the next
  rounds.fail_all({Code::unavailable, "another leads"});
  CHECK((late->done && !late->outcome && rounds.waiting() == 0));
}

TEST_CASE("the inner log receives the latest version of volatile records") {
  InnerBuffer buffer;
  std::vector<store::Record> all{record(1, "/a"), record(2, "/lease", 0), record(3, "/a", 1),
                                 record(4, "/lease", 2), record(5, "/lease", 4)};
  for (const std::size_t i : {1, 3, 4}) all[i].is_volatile = true;
  for (const store::Record& r : all) buffer.add(r);
  CHECK(asserts([&] { buffer.add(record(5, "/b")); }));
  InnerBuffer::Taken taken = buffer.take();
  CHECK((buffer.empty() && buffer.bytes() == 0));
  const auto written = without_superseded(taken.records);
  REQUIRE(written.size() == 3);
  CHECK(written[2].item->modified == 5);
  CHECK(written[2].previous == 0);
  // The disk was full: they come first when it is tried again.
  buffer.add(record(6, "/b"));
  buffer.requeue(std::move(taken));
  CHECK(buffer.take().records.front().item->modified == 1);
}

TEST_CASE_METHOD(Components, "parts of a snapshot are kept until they are acknowledged") {
  Transfers transfers(executor);
  const Transfers::Outgoing out = transfers.begin(2, 100);
  REQUIRE(out);
  CHECK_FALSE(transfers.begin(2, 120));  // the same goes on until 120 is in place
  CHECK(out->min_index() == 120);
  out->begin(77, 130);
  for (const char* chunk : {"a", "b", "c"}) out->add(chunk);
  out->acknowledge(76, 3);  // of an earlier try
  out->acknowledge(77, 4);  // never sent
  CHECK(out->unacknowledged().size() == 3);
  out->acknowledge(77, 2);
  out->acknowledge(77, 1);
  CHECK(out->unacknowledged() == std::deque<std::string>{"c"});
  CHECK(out->ack_count() == 2);
  out->stop();
  const Transfers::Outgoing again = transfers.begin(2, 140);
  REQUIRE(again);
  transfers.end(2, out);  // the old one ends late, and takes nothing with it
  CHECK(transfers.to(2) == again);
}

TEST_CASE_METHOD(Components, "incoming snapshots have no gaps and install one at a time") {
  Transfers transfers(executor);
  SnapshotChunk chunk;
  chunk.transfer = 5;
  chunk.term = 2;
  chunk.metadata.index = 10;
  transfers.receive(1, chunk, "");
  IncomingSnapshot* in = transfers.incoming();
  REQUIRE(in->add(chunk).has_value());
  chunk.seq = 2;
  CHECK(asserts([&] { (void)in->add(chunk); }));
  chunk.seq = 1;
  chunk.last = true;
  CHECK_FALSE(in->complete());
  REQUIRE(in->add(chunk).has_value());
  CHECK((in->complete() && in->received() == 2));
  const auto snapshot = transfers.take_incoming();
  CHECK((snapshot && transfers.incoming() == nullptr));
  transfers.begin_install(5);
  CHECK((transfers.installing(5) && !transfers.installing(4)));
  CHECK(asserts([&] { transfers.begin_install(6); }));
  transfers.end_install();
}

TEST_CASE("last contact times and advertised addresses of unknown peers") {
  Peers peers;
  const TimePoint now{};
  peers.record_contact(2, "https://b:1", now);
  peers.record_contact(3, "no address", now);
  CHECK(peers.contacted_within(2, now + 9s, 10s));
  CHECK_FALSE(peers.contacted_within(2, now + 10s, 10s));
  CHECK(*peers.reported_address(2) == "https://b:1");
  CHECK(peers.reported_address(3) == nullptr);
  peers[2].snapshots = 3;
  CHECK(peers.repeated_snapshots([](Id) { return true; }) == 2);
  peers.repeated_snapshots([](Id) { return false; });  // it has everything
  CHECK(peers[2].snapshots == 0);
}

TEST_CASE("a leader of an older term is told the durable log position") {
  skiff::test::Loop loop;
  Core core(loop.clock);
  const Servers servers{{1, "https://a:1", Role::voter}, {2, "https://b:1", Role::voter}};
  HardState state;
  state.term = 5;
  SnapshotMetadata metadata;
  metadata.index = metadata.servers_index = 7;
  metadata.term = 3;
  metadata.servers = encode_servers(servers);
  EntryWindow window;
  window.reset(8, std::vector<Entry>(2, entry(4)));
  skiff_update update;
  REQUIRE(
      core.start({1, "https://a:1", 1, 450ms, 150ms}, state, metadata, window, update).has_value());
  skiff_message stale{};
  stale.type = SKIFF_APPEND;
  stale.peer = 2;
  stale.address = "https://b:1";
  stale.term = stale.log_term = 4;
  stale.index = 9;
  REQUIRE(core.receive(stale, update) == 0);
  REQUIRE(update.n_messages == 1);
  CHECK(update.messages[0].term == 5);
  CHECK(update.messages[0].rejected == 9);
  CHECK(update.messages[0].index == 9);
}

}  // namespace parts_test
