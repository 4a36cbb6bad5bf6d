#include "skiff/lib/base/shares.hpp"

#include <catch2/catch_test_macros.hpp>

namespace shares_test {

using namespace skiff;

namespace {

using Leases = std::vector<Shares::Lease>;

// Acquires `count` times, and returns the leases, including refused ones.
Leases take(Shares& shares, std::string_view tenant, int count, std::size_t amount = 1) {
  Leases leases;
  while (count-- > 0) leases.push_back(shares.acquire(tenant, amount));
  return leases;
}

// "+" for each lease that is held, "-" for the others.
std::string states(const Leases& leases) {
  std::string out;
  for (const Shares::Lease& lease : leases) out += lease ? '+' : '-';
  return out;
}

}  // namespace

TEST_CASE("a tenant may use everything until others need their share") {
  Shares shares(6, Shares::WhenLargest::refuse);
  Leases first = take(shares, "a", 7);
  CHECK(states(first) == "++++++-");
  first[0].touch();
  Leases second = take(shares, "b", 4);
  CHECK(states(first) == "+---++-");
  CHECK(states(second) == "+++-");
  const Leases third = take(shares, "c", 3);
  CHECK(states(third) == "++-");
  CHECK(states(first) + states(second) == "+----+--++-");
  first.clear();
  second.clear();
  CHECK(states(take(shares, "c", 5)) == "++++-");
}

TEST_CASE("shares are measured by amount") {
  Shares shares(10, Shares::WhenLargest::refuse);
  const Leases small = take(shares, "a", 5, 2);
  CHECK(!shares.acquire("b", 11));
  CHECK(states(small) == "+++++");
  CHECK(shares.acquire("b", 3));
  CHECK(states(small) == "--+++");
}

TEST_CASE("the largest holder can replace its own oldest lease") {
  Shares shares(3, Shares::WhenLargest::replace_oldest);
  const Leases quiet = take(shares, "quiet", 1);
  CHECK(states(take(shares, "busy", 5)) == "---++");
  CHECK(states(quiet) == "+");
  const Leases others[] = {take(shares, "b", 1), take(shares, "c", 1), take(shares, "d", 1)};
  CHECK(states(others[2]) == "+");
}

TEST_CASE("the holder of a revoked lease is notified") {
  asio::io_context io;
  TaskGroup tasks(io.get_executor());
  Shares::Lease outliving;
  Shares shares(2, Shares::WhenLargest::replace_oldest);
  Leases leases = take(shares, "a", 2);
  leases[0].on_revoked([&] { leases[0] = {}; });
  tasks.spawn("holder", leases[1].revoked());
  outliving = shares.acquire("a");
  io.poll();
  CHECK(tasks.size() == 1);
  CHECK(shares.acquire("a"));
  io.poll();
  CHECK(tasks.size() == 0);
}

TEST_CASE("shares: a request that is refused takes nothing from others") {
  Shares shares(10, Shares::WhenLargest::refuse);
  const Leases first = take(shares, "a", 10);
  CHECK_FALSE(shares.acquire("b", 6));
  CHECK(states(first) == "++++++++++");
}

TEST_CASE("shares: a displaced tenant can keep its small leases") {
  Shares shares(10, Shares::WhenLargest::refuse_keeping_small);
  Leases leases;
  for (const std::size_t amount : {1, 7, 2}) leases.push_back(shares.acquire("a", amount));
  CHECK(shares.acquire("b", 1));
  CHECK(states(leases) == "+-+");
}

TEST_CASE(
    "shares: one tenant may take everything in turn, and the smallest holder is served first") {
  asio::io_context io;
  TaskGroup tasks(io.get_executor());
  Shares shares(20, Shares::WhenLargest::refuse);
  std::map<std::string, Leases> held;
  const auto wait = [](Shares* from, std::string tenant, Leases* out) -> Task<void> {
    Shares::Lease lease = co_await from->acquire_in_turn(tenant, 10);
    out->push_back(std::move(lease));
  };
  const auto granted = [&] {
    io.restart();
    io.poll();
    return states(held["a"]) + " " + states(held["b"]);
  };
  for (const char* tenant : {"a", "a", "a", "a", "b"})
    tasks.spawn("wait", wait(&shares, tenant, &held[tenant]));
  CHECK(granted() == "++ ");
  held["a"].pop_back();
  CHECK(granted() == "+ +");

  // A request that is cancelled while it is next does not hold up the others.
  TaskGroup cancelled(io.get_executor());
  cancelled.spawn("wait", [](Shares* from) -> Task<void> {
    (void)co_await from->acquire_in_turn("c", 20);
  }(&shares));
  CHECK(granted() == "+ +");
  held["b"].clear();
  CHECK(granted() == "+ ");
  cancelled.cancel();
  CHECK(granted() == "++ ");

  held["a"].clear();
  shares.set_capacity(5);
  CHECK(granted() == "+ ");
  CHECK(tasks.size() == 0);
}

TEST_CASE("the largest holders are cut to one level") {
  const Holdings held{{"a", 100}, {"b", 60}, {"c", 10}};
  CHECK(fair_losses(held, 0).empty());
  CHECK(fair_losses(held, 40) == Holdings{{"a", 40}});
  CHECK(fair_losses(held, 60) == Holdings{{"a", 50}, {"b", 10}});
  CHECK(fair_losses(held, 60, {{"a", 90}}) == Holdings{{"a", 10}, {"b", 50}});
  CHECK(fair_losses(held, 1000) == held);
}

TEST_CASE("a namespace is within its fair share if it would lose nothing") {
  const Holdings held{{"a", 100}, {"b", 60}, {"c", 10}};
  for (std::uint64_t capacity = 0; capacity <= 170; ++capacity) {
    for (const char* ns : {"a", "b", "c", "d"}) {
      CHECK(is_within_fair_share(held, ns, capacity) ==
            !fair_losses(held, 170 - capacity).contains(ns));
    }
  }
}

TEST_CASE("the accounts add up what namespaces hold, for as long as they do") {
  Shares one(10, Shares::WhenLargest::refuse, "things"),
      other(10, Shares::WhenLargest::refuse, "things");
  Leases leases = take(one, "a", 2, 3);
  leases.push_back(other.acquire("a"));
  CHECK(render_accounts().ends_with("_usage{namespace=\"a\",resource=\"things\"} 7\n"));
  leases.clear();
  CHECK(render_accounts().empty());
}

}  // namespace shares_test
