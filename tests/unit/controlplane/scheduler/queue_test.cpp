#include <catch2/catch_test_macros.hpp>

#include "builders.hpp"
#include "queue.hpp"
#include "support/loop.hpp"

namespace queue_test {

using namespace skiff;
using namespace skiff::scheduler;
using builders::pod;
using skiff::test::Loop;

namespace {

struct Fixture {
  Loop loop;
  SchedulingQueue queue{loop.env};

  std::string pop(std::size_t limit = 100) {
    std::string out;
    for (const PodInfoPtr& p : queue.pop(limit)) out += (out.empty() ? "" : " ") + p->key.name;
    return out;
  }
  void fail(const std::string& name) { queue.add_unschedulable("uid-" + name); }
  void fail_transiently(const std::string& name) { queue.retry_after_backoff("uid-" + name); }
};

}  // namespace

TEST_CASE("pods leave the queue by priority, then by arrival") {
  Fixture f;
  f.queue.add_or_update(pod("a"));
  f.queue.add_or_update(pod("b", "{priority: 10}"));
  f.queue.add_or_update(pod("c"));
  f.queue.add_or_update(pod("d", "{priority: 10}"));
  CHECK(f.pop(3) == "b d a");
  CHECK(f.pop() == "c");
  CHECK(f.pop().empty());
}

TEST_CASE("an unschedulable pod waits for the cluster to change, and for its back-off") {
  Fixture f;
  f.queue.add_or_update(pod("a"));
  CHECK(f.pop() == "a");
  f.fail("a");
  f.loop.run(4min);
  CHECK(f.pop().empty());
  f.queue.move_to_active_or_backoff(cluster_event::all);
  CHECK(f.pop() == "a");  // the back-off is long over

  // 2 s, 4 s, 8 s, then 10 s each.
  for (const int seconds : {2, 4, 8, 10, 10}) {
    f.fail("a");
    f.queue.move_to_active_or_backoff(cluster_event::all);
    f.loop.run(std::chrono::milliseconds(seconds * 1000 - 1));
    CHECK(f.pop().empty());
    f.loop.run(1ms);
    CHECK(f.pop() == "a");
  }
}

TEST_CASE("an unschedulable pod is retried after five minutes without an event") {
  Fixture f;
  f.queue.add_or_update(pod("a"));
  f.pop();
  f.fail("a");
  f.loop.run(5min);
  f.queue.add_or_update(pod("b"));
  CHECK(f.pop() == "a b");
  CHECK(f.queue.is_resync("uid-a"));
  CHECK_FALSE(f.queue.is_resync("uid-b"));
  // A pod goes behind those that were tried earlier, and errors have a back-off of their own.
  f.fail_transiently("b");
  f.fail_transiently("a");
  f.loop.run(1s);
  CHECK(f.pop() == "b a");
  CHECK_FALSE(f.queue.is_resync("uid-a"));
}

TEST_CASE("a transient error needs only the back-off") {
  Fixture f;
  f.queue.add_or_update(pod("a"));
  f.pop();
  f.fail_transiently("a");
  CHECK(f.pop().empty());
  f.loop.run(1s);
  CHECK(f.pop() == "a");
}

TEST_CASE("a change while a pod is in flight is not lost") {
  Fixture f;
  f.queue.add_or_update(pod("a"));
  f.pop();
  SECTION("of the cluster") { f.queue.move_to_active_or_backoff(cluster_event::all); }
  SECTION("of the pod") { f.queue.add_or_update(pod("a", "{}", "{new: label}")); }
  f.fail("a");
  f.loop.run(1s);
  CHECK(f.pop() == "a");
}

TEST_CASE("only a change that matters wakes an unschedulable pod") {
  Fixture f;
  f.queue.add_or_update(pod("a"));
  f.pop();
  f.fail("a");
  f.loop.run(10s);
  auto with_condition = builders::pod_value("a");
  with_condition.member("status").set("conditions",
                                      api::parse_yaml("[{type: PodScheduled}]").value());
  f.queue.add_or_update(
      std::make_shared<const PodInfo>(builders::stored<corev1::Pod>(std::move(with_condition))));
  CHECK(f.pop().empty());
  f.queue.move_to_active_or_backoff(cluster_event::all,
                                    [](const PodInfo& p) { return p.has_affinity(); });
  CHECK(f.pop().empty());
  f.queue.add_or_update(pod("a", "{nodeSelector: {a: b}}"));
  CHECK(f.pop() == "a");
}

TEST_CASE("a gated pod is not queued until its gates are gone") {
  Fixture f;
  f.queue.add_or_update(pod("a", "{schedulingGates: [{name: x}]}"));
  CHECK(f.queue.size() == 0);
  CHECK(f.pop().empty());
  f.queue.add_or_update(pod("a"));
  CHECK(f.pop() == "a");
}

TEST_CASE("a deleted pod is not requeued") {
  Fixture f;
  f.queue.add_or_update(pod("a"));
  f.queue.add_or_update(pod("b"));
  f.queue.add_or_update(pod("c"));
  f.queue.remove("uid-b");
  CHECK(f.pop() == "a c");
  f.queue.remove("uid-a");
  f.fail_transiently("a");
  f.queue.done("uid-c");
  f.loop.run(1min);
  CHECK(f.pop().empty());
  CHECK(f.queue.size() == 0);
}

TEST_CASE("a waiting consumer is woken by a new pod or an expired back-off") {
  Fixture f;
  skiff::test::Tasks tasks(f.loop);
  int woken = 0;
  struct Waiter {
    static Task<void> run(SchedulingQueue* queue, int* count) {
      for (;;) {
        co_await queue->wait();
        ++*count;
        queue->pop(100);
      }
    }
  };
  tasks.group.spawn("waiter", Waiter::run(&f.queue, &woken));
  f.loop.run(10s);
  CHECK(woken == 0);
  f.queue.add_or_update(pod("a"));
  f.loop.run();
  CHECK(woken == 1);
  f.fail_transiently("a");
  f.loop.run(999ms);
  CHECK(woken == 1);
  f.loop.run(1ms);
  CHECK(woken == 2);
}

TEST_CASE("a waiting consumer can be cancelled during a back-off") {
  Fixture f;
  f.queue.add_or_update(pod("a"));
  f.pop();
  f.fail_transiently("a");
  skiff::test::Tasks tasks(f.loop);
  tasks.group.spawn("waiter", f.queue.wait());
  f.loop.run(10ms);
  CHECK(tasks.group.size() == 1);
  tasks.group.cancel();
  f.loop.run();
  CHECK(tasks.group.size() == 0);
}

TEST_CASE("a change of a PVC wakes only its users that wait for storage") {
  Fixture f;
  const auto user = [](const std::string& name, const std::string& claim) {
    return pod(name, "{volumes: [{name: d, persistentVolumeClaim: {claimName: " + claim + "}}]}");
  };
  const std::string ns = user("a", "data")->key.ns;
  for (const char* name : {"a", "b", "removed", "too-large"})
    f.queue.add_or_update(user(name, "data"));
  f.queue.add_or_update(user("c", "other"));
  f.pop();
  for (const char* name : {"a", "b", "c", "removed"}) f.fail(name);
  f.queue.add_unschedulable("uid-too-large", cluster_event::all & ~cluster_event::storage);
  f.queue.remove("uid-removed");
  f.loop.run(10s);
  f.queue.move_pvc_users("elsewhere", "data");
  CHECK(f.pop().empty());
  f.queue.move_pvc_users(ns, "data");
  CHECK(f.pop() == "a b");

  f.queue.move_pvc_users(ns, "data");  // while they are in flight
  f.fail("a");
  f.loop.run(10s);
  CHECK(f.pop() == "a");
}

TEST_CASE("queue: a pod that loses its node is an event only for the others") {
  Fixture f;
  for (const char* name : {"a", "b"}) f.queue.add_or_update(pod(name, "{}"));
  f.pop();
  f.queue.on_node_released("uid-a");
  for (const char* name : {"a", "b"}) f.fail(name);
  f.loop.run(10s);
  CHECK(f.pop() == "b");
}

TEST_CASE("queue: waiting for volumes does not grow the backoff, and ends with the node") {
  Fixture f;
  f.queue.add_or_update(pod("a"));
  for (int i = 0; i < 4; ++i) {
    REQUIRE(f.pop() == "a");
    f.queue.wait_for_volumes("uid-a");
    f.queue.move_to_active_or_backoff(cluster_event::node_deleted);
    f.loop.run(1500ms);
  }
}

}  // namespace queue_test
