#include <catch2/catch_test_macros.hpp>

#include "support/fake_client.hpp"
#include "support/loop.hpp"

#include "skiff/api/client/reconcile.hpp"

namespace event_recorder_test {

using namespace skiff;
using api::Value;
using test::FakeClient;
using test::Loop;
using test::Tasks;

namespace {

const client::Ref kEvents = client::resources::kEvents;

Value pod(const std::string& name) {
  return Value::object(
      {{"apiVersion", "v1"},
       {"kind", "Pod"},
       {"metadata", Value::object({{"name", name}, {"namespace", "a"}, {"uid", "uid-" + name}})}});
}

struct Fixture {
  Loop loop;
  FakeClient api{loop.env};
  client::EventRecorder recorder{loop.env, api, "tester", "here"};
  Tasks tasks{loop};
  Fixture() { recorder.start(tasks.group); }
};

}  // namespace

TEST_CASE("an Event has upstream's fields") {
  Fixture f;
  f.recorder.event(pod("x"), "Normal", "Started", "Started container", "spec.containers{web}");
  f.loop.run(1s);
  const auto events = f.api.all(kEvents);
  REQUIRE(events.size() == 1);
  const Value& e = events[0]->root();
  CHECK(e["metadata"]["namespace"].as_string() == "a");
  CHECK(e["metadata"]["name"].as_string().starts_with("x."));
  CHECK(e["involvedObject"]["fieldPath"].as_string() == "spec.containers{web}");
  CHECK(e["involvedObject"]["uid"].as_string() == "uid-x");
  CHECK(e["source"]["component"].as_string() == "tester");
  CHECK(e["source"]["host"].as_string() == "here");
  CHECK(e["count"].as_int() == 1);
  CHECK(e["firstTimestamp"] == e["lastTimestamp"]);
}

TEST_CASE("a long message is cut between two characters") {
  Fixture f;
  std::string message = "x";
  for (int i = 0; i < 100'000; ++i) message += "€";
  f.recorder.event(pod("x"), "Warning", "Failed", message);
  f.loop.run(1s);
  const std::string stored = (*f.api.all(kEvents).at(0))["message"].as_string();
  CHECK(stored.ends_with("€..."));
  CHECK(stored.size() > 10 * 1024);
  CHECK(stored.size() <= 11 * 1024);
}

TEST_CASE("an Event is written again while the server is unavailable") {
  for (const Code code : {Code::unavailable, Code::timeout}) {
    Fixture f;
    for (const int count : {1, 2}) {  // its creation, and its update
      f.api.check_admission = [&](auto, auto) { return Error{code, "no leader"}; };
      f.recorder.event(pod("x"), "Warning", "Repaired", "a file");
      f.loop.run(1min);
      f.api.check_admission = nullptr;
      f.loop.run(11s);
      REQUIRE(f.api.all(kEvents).size() == 1);
      CHECK((*f.api.all(kEvents)[0])["count"].as_int() == count);
    }
  }
}

TEST_CASE("an Event is dropped when it is refused, or after twelve tries") {
  for (const Code code : {Code::forbidden, Code::too_many_requests, Code::unavailable}) {
    Fixture f;
    int tries = 0;
    f.api.check_admission = [&](auto, auto) {
      ++tries;
      return Error{code, "refused by the test"};
    };
    f.recorder.event(pod("x"), "Warning", "Repaired", "a file");
    f.loop.run(1h);
    CHECK(tries == (code == Code::unavailable ? 12 : 1));
  }
}

TEST_CASE("a repeated Event increments its count") {
  Fixture f;
  for (int i = 0; i < 3; ++i) {
    f.recorder.event(pod("x"), "Warning", "BackOff", "again");
    f.loop.run(10s);
  }
  REQUIRE(f.api.all(kEvents).size() == 1);
  const Value event = f.api.all(kEvents)[0]->root();
  CHECK(event["count"].as_int() == 3);
  CHECK(event["firstTimestamp"].as_string() < event["lastTimestamp"].as_string());
  f.loop.run(1h);
  f.recorder.event(pod("x"), "Warning", "BackOff", "again");
  f.loop.run(1s);
  CHECK(f.api.all(kEvents).size() == 2);
}

TEST_CASE("a burst of Events is aggregated into one batch") {
  Fixture f;
  for (int i = 0; i < 5; ++i) f.recorder.event(pod("x"), "Normal", "A", "a");
  for (int i = 0; i < 5; ++i) f.recorder.event(pod("y"), "Normal", "B", std::to_string(i));
  f.loop.run(1s);
  CHECK(f.api.batches == 1);
  CHECK(f.api.all(kEvents).size() == 6);
}

TEST_CASE("events that differ in their message only are combined beyond ten") {
  Fixture f;
  for (int i = 0; i < 20; ++i) f.recorder.event(pod("x"), "Normal", "A", std::to_string(i));
  f.loop.run(1s);
  const auto events = f.api.all(kEvents);
  REQUIRE(events.size() == 11);
  int combined = 0;
  for (const auto& e : events) {
    if (!(*e)["message"].as_string().starts_with("(combined from similar events): ")) continue;
    ++combined;
    CHECK((*e)["count"].as_int() == 10);
  }
  CHECK(combined == 1);
}

TEST_CASE("one object cannot flood the store") {
  Fixture f;
  for (int i = 0; i < 100; ++i) {
    f.recorder.event(pod("x"), "Normal", "R" + std::to_string(i), "m");
  }
  f.loop.run(1s);
  CHECK(f.api.all(kEvents).size() == 25);
  f.loop.run(301s);
  f.recorder.event(pod("x"), "Normal", "Late", "m");
  f.loop.run(1s);
  CHECK(f.api.all(kEvents).size() == 26);
}

TEST_CASE("an object stays rate-limited among the Events of many others") {
  Fixture f;
  for (int round = 0; round < 30; ++round) {
    f.recorder.event(pod("noisy"), "Normal", "R" + std::to_string(round), "m");
    for (int i = 0; i < 500; ++i) {
      f.recorder.event(pod("quiet-" + std::to_string(round * 500 + i)), "Normal", "R", "m");
    }
    f.loop.run(5s);
  }
  const auto is_noisy = [](const api::ObjectPtr& e) { return e->name().starts_with("noisy"); };
  CHECK(std::ranges::count_if(f.api.all(kEvents), is_noisy) == 25);
}

TEST_CASE("an Event that expired on the server is recreated") {
  Fixture f;
  f.recorder.event(pod("x"), "Normal", "A", "a");
  f.loop.run(1s);
  (void)f.api.remove_now(kEvents.at(f.api.all(kEvents)[0]->key()));
  f.recorder.event(pod("x"), "Normal", "A", "a");
  f.loop.run(1s);
  REQUIRE(f.api.all(kEvents).size() == 1);
  CHECK((*f.api.all(kEvents)[0])["count"].as_int() == 1);
}

TEST_CASE("rejected Events are not retried") {
  Fixture f;
  f.api.check_admission = [](std::string_view, const client::Ref&) {
    return Error{Code::forbidden, "namespace is being terminated"};
  };
  f.recorder.event(pod("x"), "Normal", "A", "a");
  f.loop.run(1s);
  f.api.check_admission = nullptr;
  f.recorder.event(pod("y"), "Normal", "A", "a");
  f.loop.run(1s);
  CHECK(f.api.all(kEvents).size() == 1);
}

TEST_CASE("a namespace that fills the queue does not keep out the Events of another") {
  Fixture f;
  const auto flood = [&](const std::string& prefix) {
    for (int i = 0; i < 1500; ++i) {
      f.recorder.event(pod(prefix + std::to_string(i)), "Normal", "Started", "noise");
    }
  };
  flood("before");
  Value other = pod("x");
  other.member("metadata").set("namespace", "b");
  f.recorder.event(other, "Warning", "Failed", "important");
  flood("after");
  f.loop.run(10s);
  const auto events = f.api.all(kEvents);
  CHECK(events.size() == 1000);
  CHECK(std::ranges::count_if(events, [](const auto& event) { return event->ns() == "b"; }) == 1);
}

}  // namespace event_recorder_test
