// Tests that a reconcile loop limits keys that do not converge, and only those.
#include <catch2/catch_test_macros.hpp>

#include "skiff/api/client/reconcile.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace rate_limit_test {

using namespace skiff;

namespace {

const client::Ref kTarget = client::resources::kConfigMaps.at("a", "target");

// Reconciles the ConfigMap a/target, and writes `next_value(runs)` to it unless that is empty.
struct Rewriter final : client::Reconciler {
  Rewriter() {
    supervisor.on_incident([this](const Subject& s, std::string_view reason, std::string) {
      incidents.push_back(std::string(reason) + " " + s.resource + " " + s.ns + "/" + s.name);
    });
  }
  std::string_view name() const override { return "rewriter"; }
  void watch(client::WorkQueue& q) override {
    queue = &q;
    maps.add_handler([&q](const api::ObjectPtr&, const api::ObjectPtr& now) { q.add(now->key()); });
  }
  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override {
    client::Outcome outcome;
    if (!maps.get(key) || ++runs > 500'000) co_return outcome;
    if (const std::string value = next_value(runs); !value.empty()) {
      api::Value patch;
      patch.member("data").set("value", "reverted");
      if (reverted) (void)fake.patch_now(kTarget, patch);
      patch.member("data").set("value", value);
      outcome.wrote(maps, **fake.patch_now(kTarget, patch));
    }
    outcome.requeue_after = requeue_after;
    outcome.retry = retry;
    if (adds_own_key) queue->add(key);
    co_return outcome;
  }

  void run(Duration time) {
    api::Value map;
    map.member("metadata").set("name", "target");
    REQUIRE(fake.create_now(client::resources::kConfigMaps.in("a"), map).has_value());
    supervise(supervisor.env(), "rewriter", tasks.group, [this](TaskGroup& group) {
      client::run_reconciler(loop.env, group, *this, informers);
      informers.start(group);
    });
    loop.run(time);
  }

  std::function<std::string(int)> next_value = [](int) { return ""; };
  std::optional<Duration> requeue_after;
  std::optional<Error> retry;
  bool adds_own_key = false;
  bool reverted = false;  // another client undoes each write
  int runs = 0;
  std::vector<std::string> incidents;
  client::WorkQueue* queue = nullptr;
  test::Loop loop;
  Supervisor supervisor{loop.env};
  test::FakeClient fake{loop.env};
  client::InformerFactory informers{loop.env, fake};
  client::Informer& maps = informers.get(client::resources::kConfigMaps);
  test::Tasks tasks{loop};
};

const std::vector<std::string> kReported{"RateLimited v1/configmaps a/target"};

}  // namespace

TEST_CASE("a key whose writes are reverted is limited and reported") {
  Rewriter r;
  r.next_value = [](int) { return "wanted"; };
  r.reverted = true;
  r.run(30s);
  CHECK(r.runs > 70);
  CHECK(r.runs < 100);
  CHECK(r.incidents == kReported);
}

TEST_CASE("a long burst of writes that makes progress is not delayed") {
  Rewriter r;
  r.next_value = [](int run) { return run <= 3000 ? std::to_string(run) : ""; };
  r.run(0s);
  CHECK(r.runs > 3000);
  CHECK(r.incidents.empty());
}

TEST_CASE("a long burst of alternating contents, as in a PodDisruptionBudget, is not delayed") {
  Rewriter r;
  r.next_value = [](int run) { return run <= 3000 ? std::to_string(run % 2) : ""; };
  r.run(0s);
  CHECK(r.runs > 3000);
  CHECK(r.incidents.empty());
}

TEST_CASE("endless writes of new contents are limited and reported") {
  Rewriter r;
  r.next_value = [](int run) { return std::to_string(run); };
  r.run(10s);
  CHECK(r.runs < 10'300);
  CHECK(r.incidents == kReported);
}

TEST_CASE("a key that requeues itself is limited and reported") {
  Rewriter r;
  r.adds_own_key = true;
  r.run(10s);
  CHECK(r.runs < 103'000);
  CHECK(r.incidents == kReported);
}

TEST_CASE("a requeue time that does not advance is limited and reported") {
  for (const Duration delay : {Duration::zero(), Duration(1ms)}) {
    Rewriter r;
    r.requeue_after = delay;
    r.run(30s);
    CHECK(r.runs < 1100);
    CHECK(r.incidents == kReported);
  }
}

TEST_CASE("a key that fails with work left is retried with backoff and not reported") {
  Rewriter r;
  r.requeue_after = Duration::zero();
  r.retry = Error{Code::conflict, "injected"};
  r.run(30s);
  CHECK(r.runs < 20);
  CHECK(r.incidents.empty());
}

}  // namespace rate_limit_test
