// Tests an out-of-tree plugin, using only public headers.
#include "skiff/controlplane/scheduler/plugin.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/controlplane/scheduler/scheduler.hpp"
#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace own_plugin_test {

using namespace skiff;
using client::resources::kNodes;
using client::resources::kPods;

namespace {

// Pods go to nodes of their own colour, and prefer those whose names sort first.
class Colour final : public scheduler::FilterPlugin, public scheduler::ScorePlugin {
 public:
  explicit Colour(std::string label) : label_(std::move(label)) {}
  std::string_view name() const override { return "Colour"; }
  scheduler::ClusterEvents events_to_register() const override {
    return scheduler::cluster_event::node_added | scheduler::cluster_event::node_labels;
  }
  scheduler::Status filter(const scheduler::CycleState&, const scheduler::PodInfo& pod,
                           const scheduler::NodeInfo& node) const override {
    SKIFF_ENSURE(pod.key.name != "faulty", "injected failure");
    const auto* colour = node.label(label_);
    if (colour != nullptr && *colour == pod.labels[label_].as_string()) {
      return scheduler::Status::success();
    }
    return scheduler::Status::unschedulable_and_unresolvable("node(s) had another colour");
  }
  std::int64_t score(const scheduler::CycleState&, const scheduler::PodInfo&,
                     const scheduler::NodeInfo& node) const override {
    return 'z' - node.name.front();
  }

 private:
  std::string label_;
};

// Delays binding until two pods are waiting.
class Pairs final : public scheduler::BindingCyclePlugin {
 public:
  Pairs(Env env, int* unreserved) : both_(env.executor), unreserved_(unreserved) {}
  std::string_view name() const override { return "Pairs"; }
  void reserve(const scheduler::PodInfo&, const std::string&) override {
    if (++waiting_ == 2) both_.notify_all();
  }
  Task<scheduler::Status> permit(scheduler::PodInfoPtr, std::string) override {
    while (waiting_ < 2) co_await both_.wait();
    co_return scheduler::Status::success();
  }
  void unreserve(const scheduler::PodInfo&, const std::string&) override { ++*unreserved_; }

 private:
  int waiting_ = 0;
  Signal both_;
  int* unreserved_;
};

// Sorts pods in reverse alphabetical order, and nominates a future node for unschedulable pods.
class ReverseOrder final : public scheduler::QueueSortPlugin, public scheduler::PostFilterPlugin {
 public:
  std::string_view name() const override { return "ReverseOrder"; }
  bool less(const scheduler::PodInfo& one, const scheduler::PodInfo& other) const override {
    return one.key.name > other.key.name;
  }
  std::optional<std::string> post_filter(const scheduler::PodInfo&,
                                         const scheduler::Snapshot&) override {
    return "ordered";
  }
};

// Logs its calls, and fails to bind the pod "faulty".
class Tracer final : public scheduler::BindingCyclePlugin {
 public:
  Tracer(std::string name, std::string* log) : name_(std::move(name)), log_(log) {}
  std::string_view name() const override { return name_; }
  void reserve(const scheduler::PodInfo&, const std::string&) override { record("reserve"); }
  Task<scheduler::Status> permit(scheduler::PodInfoPtr, std::string) override {
    record("permit");
    co_return scheduler::Status::success();
  }
  Task<Result<void>> pre_bind(scheduler::PodInfoPtr, std::string) override {
    record("pre_bind");
    co_return Result<void>();
  }
  Task<Result<bool>> bind(scheduler::PodInfoPtr pod, std::string) override {
    record("bind");
    if (pod->key.name == "faulty") co_return Error{Code::unavailable, "injected failure"};
    co_return false;
  }
  void post_bind(const scheduler::PodInfo&, const std::string&) override { record("post_bind"); }
  void unreserve(const scheduler::PodInfo&, const std::string&) override { record("unreserve"); }

 private:
  void record(const std::string& point) { *log_ += name_ + "." + point + " "; }

  std::string name_;
  std::string* log_;
};

struct World {
  test::Loop loop;
  test::FakeClient api{loop.env};
  client::InformerFactory informers{loop.env, api};
  std::unique_ptr<scheduler::Scheduler> scheduler;
  test::Tasks tasks{loop};
  int unreserved = 0;
  std::string calls;

  void start(const std::string& profile) {
    const auto document = api::parse_yaml(
        "{apiVersion: kubescheduler.config.k8s.io/v1, kind: KubeSchedulerConfiguration, profiles: "
        "[" +
        profile + "]}");
    scheduler::Options options;
    options.configuration = scheduler::Configuration::parse(document.value()).value();
    options.plugins["Colour"] = [](const api::Value& args) -> Result<scheduler::PluginPtr> {
      return scheduler::PluginPtr(std::make_unique<Colour>(args["label"].as_string()));
    };
    options.plugins["Pairs"] = [this](const api::Value&) -> Result<scheduler::PluginPtr> {
      return scheduler::PluginPtr(std::make_unique<Pairs>(loop.env, &unreserved));
    };
    options.plugins["ReverseOrder"] = [](const api::Value&) -> Result<scheduler::PluginPtr> {
      return scheduler::PluginPtr(std::make_unique<ReverseOrder>());
    };
    for (const std::string name : {"A", "B"}) {
      options.plugins[name] = [this, name](const api::Value&) -> Result<scheduler::PluginPtr> {
        return scheduler::PluginPtr(std::make_unique<Tracer>(name, &calls));
      };
    }
    REQUIRE(scheduler::Scheduler::check(options).has_value());
    scheduler = std::make_unique<scheduler::Scheduler>(loop.env, api, informers, options);
    informers.start(tasks.group);
    scheduler->start(tasks.group);
    loop.run(1ms);
  }
  void node(const std::string& name, const std::string& colour) {
    const auto doc = api::parse_yaml("{apiVersion: v1, kind: Node, metadata: {name: " + name +
                                     ", labels: {colour: " + colour +
                                     "}}, status: {allocatable: {cpu: '2', pods: '10'}}}");
    REQUIRE(api.create_now(kNodes, doc.value()).has_value());
  }
  void pod(const std::string& name, const std::string& colour) {
    const auto doc =
        api::parse_yaml("{apiVersion: v1, kind: Pod, metadata: {name: " + name +
                        ", labels: {colour: " + colour + "}}, spec: {schedulerName: own}}");
    REQUIRE(api.create_now(kPods.in("default"), doc.value()).has_value());
  }
  std::string node_of(const std::string& name) {
    return (*api.find(kPods.at("default", name)))["spec"]["nodeName"].as_string();
  }
};

}  // namespace

TEST_CASE("a custom plugin filters and scores") {
  World w;
  w.node("a", "red");
  w.node("b", "blue");
  w.node("c", "blue");
  w.pod("p", "blue");
  w.pod("q", "green");
  w.start(
      "{schedulerName: own, plugins: {multiPoint: {enabled: [{name: Colour, weight: 50}]}}, "
      "pluginConfig: [{name: Colour, args: {label: colour}}]}");
  CHECK(w.node_of("p") == "b");
  CHECK(w.node_of("q").empty());
  const auto reason = w.scheduler->explain({"default", "q"});
  REQUIRE(reason.has_value());
  REQUIRE(reason->nodes.size() == 3);
  REQUIRE(reason->nodes.front().rejections.size() == 1);
  CHECK(reason->nodes.front().rejections.front().plugin == "Colour");
  w.node("d", "green");
  w.loop.run(10s);
  CHECK(w.node_of("q") == "d");
}

TEST_CASE("a Permit plugin can delay binding") {
  World w;
  w.node("a", "red");
  w.pod("p", "red");
  w.start("{schedulerName: own, plugins: {permit: {enabled: [{name: Pairs}]}}}");
  w.loop.run(1min);
  CHECK(w.node_of("p").empty());
  w.pod("q", "red");
  w.loop.run(1s);
  CHECK(w.node_of("p") == "a");
  CHECK(w.node_of("q") == "a");
  CHECK(w.unreserved == 0);
}

TEST_CASE("each extension point of the binding cycle runs for all plugins before the next") {
  World w;
  w.node("a", "red");
  std::string rest;
  SECTION("the pod is bound") {
    w.pod("p", "red");
    rest = "B.bind A.post_bind B.post_bind ";
  }
  SECTION("binding fails") {
    w.pod("faulty", "red");
    rest = "B.unreserve A.unreserve ";
  }
  w.start("{schedulerName: own, plugins: {multiPoint: {enabled: [{name: A}, {name: B}]}}}");
  CHECK(w.calls == "A.reserve B.reserve A.permit B.permit A.pre_bind B.pre_bind A.bind " + rest);
}

TEST_CASE("custom QueueSort and PostFilter plugins") {
  World w;
  w.node("small", "red");
  for (char name = 'a'; name <= 'k'; ++name) w.pod({name}, "red");  // one too many
  w.start(
      "{schedulerName: own, plugins: {multiPoint: {enabled: [{name: ReverseOrder}], disabled: "
      "[{name: "
      "PrioritySort}]}}}");
  CHECK(w.node_of("k") == "small");
  const api::Value status = (*w.api.find(kPods.at("default", "a")))["status"];
  CHECK(status["nominatedNodeName"].as_string() == "ordered");
  w.node("ordered", "red");
  w.loop.run(10s);
  CHECK(w.node_of("a") == "ordered");
}

TEST_CASE("an exception in a scheduling attempt fails only that pod") {
  World w;
  w.node("a", "red");
  w.pod("faulty", "blue");
  w.pod("p", "red");
  w.start(
      "{schedulerName: own, plugins: {multiPoint: {enabled: [{name: Colour, weight: 50}]}}, "
      "pluginConfig: [{name: Colour, args: {label: colour}}]}");
  CHECK(w.node_of("faulty").empty());
  CHECK(w.node_of("p") == "a");
}

}  // namespace own_plugin_test
