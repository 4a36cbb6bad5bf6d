#include <catch2/catch_test_macros.hpp>

#include "support/fake_client.hpp"
#include "support/loop.hpp"

#include "skiff/api/client/reconcile.hpp"

namespace reconcile_test {

using namespace skiff;
using api::ObjectPtr;
using api::Value;
using client::Informer;
using client::Outcome;
using test::FakeClient;
using test::Loop;
using test::Tasks;

namespace {

const client::Ref kMaps = client::resources::kConfigMaps;

Value map(const char* name) {
  return Value::object(
      {{"apiVersion", "v1"}, {"kind", "ConfigMap"}, {"metadata", Value::object({{"name", name}})}});
}

// Makes ConfigMap "copy" once for "source", as a controller would that must never make two.
class Copier final : public client::Reconciler {
 public:
  Copier(FakeClient& api, Informer& maps) : api_(api), maps_(maps) {}
  std::string_view name() const override { return "copier"; }
  void watch(client::WorkQueue& queue) override {
    queue_ = &queue;
    maps_.add_handler([this](const ObjectPtr&, const ObjectPtr& now) {
      if (now && now->name() == "source") queue_->add(now->key());
    });
  }
  Task<Result<Outcome>> reconcile(api::NamespacedName) override {
    ++runs;
    if (runs <= throws) throw boost::system::system_error(asio::error::broken_pipe);
    Outcome outcome;
    if (runs < 1000) outcome.requeue_after = requeue_after;
    outcome.pending = blocked;
    if (blocked) co_return outcome;
    if (fail_first && runs == 1) co_return Error{Code::unavailable, "not yet"};
    if (maps_.get("a", "copy")) co_return outcome;
    const auto written = api_.create_now(kMaps.in("a"), map("copy"));
    if (!written) {
      ++conflicts;
      co_return written.error();
    }
    outcome.wrote(maps_, **written);
    if (error_after) outcome.retry = Error{Code::internal, "half done"};
    queue_->add({"a", "source"});  // requeued before the cache has caught up
    co_return outcome;
  }

  int runs = 0;
  int throws = 0;
  int conflicts = 0;
  std::optional<Duration> requeue_after;
  bool blocked = false;
  bool fail_first = false;
  bool error_after = false;

 private:
  FakeClient& api_;
  Informer& maps_;
  client::WorkQueue* queue_ = nullptr;
};

struct Fixture {
  Loop loop;
  FakeClient api{loop.env};
  client::InformerFactory informers{loop.env, api};
  Copier copier{api, informers.get(kMaps)};
  Tasks tasks{loop};

  void start() {
    (void)api.create_now(kMaps.in("a"), map("source"));
    client::run_reconciler(loop.env, tasks.group, copier, informers);
    informers.start(tasks.group);
    loop.run(1min);
  }
};

}  // namespace

TEST_CASE("a key is not processed before the cache reflects its last write") {
  Fixture f;
  f.start();
  CHECK(f.copier.conflicts == 0);
  CHECK(f.copier.runs == 2);
}

TEST_CASE("only a pending key is resynced, and work that this finds is reported") {
  for (const bool woken : {false, true}) {
    Fixture f;
    f.copier.blocked = true;
    f.start();
    f.loop.run(2 * client::kResyncInterval);
    CHECK(f.copier.runs == 3);
    f.copier.blocked = false;
    const Value change = Value::object({{"immutable", true}});
    if (woken) REQUIRE(f.api.patch_now(kMaps.at("a", "source"), change).has_value());
    f.loop.run(1h);
    CHECK(f.copier.runs == 5);
    CHECK(f.loop.env.metrics->counter(client::kMissedWakeUpsMetric, "").value() == (woken ? 0 : 1));
  }
}

TEST_CASE("errors are retried") {
  Fixture f;
  f.copier.fail_first = true;
  f.start();
  CHECK(f.api.find(kMaps.at("a", "copy")) != nullptr);
  CHECK(f.copier.runs == 3);
}

TEST_CASE("an error after a write waits for the cache too") {
  Fixture f;
  f.copier.error_after = true;
  f.start();
  CHECK(f.copier.conflicts == 0);
  CHECK(f.copier.runs == 3);  // with the retry
}

TEST_CASE("a deletion is complete once the cache reflects it") {
  Loop loop;
  FakeClient api(loop.env);
  Informer maps(loop.env, api, kMaps);
  Tasks tasks(loop);
  const ObjectPtr one = *api.create_now(kMaps.in("a"), map("one"));
  maps.start(tasks.group);
  loop.run();
  Outcome outcome;
  CHECK(outcome.observed());
  outcome.removed(maps, *one);
  CHECK_FALSE(outcome.observed());
  (void)api.remove_now(kMaps.at("a", "one"));
  CHECK_FALSE(outcome.observed());
  loop.run();
  CHECK(outcome.observed());
}

TEST_CASE("a requeue delay that is not positive or overflows does not spin") {
  for (const Duration delay : {Duration(-1s), Duration::zero(), Duration::max()}) {
    Fixture f;
    f.loop.run(1h);
    f.copier.requeue_after = delay;
    f.start();
    CHECK(f.copier.runs < 20);
  }
}

TEST_CASE("a key with a distant deadline is looked at hourly, so that of a deleted object leaves") {
  Fixture f;
  f.copier.requeue_after = 24h * 365;
  f.start();
  const int before = f.copier.runs;
  f.copier.requeue_after.reset();  // as for an object that is gone
  f.loop.run(61min);
  CHECK(f.copier.runs == before + 1);
  f.loop.run(24h * 366);
  CHECK(f.copier.runs == before + 1);
}

TEST_CASE("exceptions in a reconciler or an informer handler are contained") {
  Fixture f;
  f.copier.throws = 3;
  f.informers.get(kMaps).add_handler(
      [](const ObjectPtr&, const ObjectPtr&) { Value("not an object").set("a", 1); });
  f.start();
  CHECK(f.api.find(kMaps.at("a", "copy")) != nullptr);
  const std::string metrics = f.loop.env.metrics->render();
  CHECK(metrics.find("failures_total{component=\"copier\"} 3") != std::string::npos);
  CHECK(metrics.find("failures_total{component=\"informer\"} 2") != std::string::npos);
}

}  // namespace reconcile_test
