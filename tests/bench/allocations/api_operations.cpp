// API requests from authentication to the store's log in memory, with the objects of the
// benchmarks.
#include <fstream>

#include "counter.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"
#include "support/source_path.hpp"
#include "unit/controlplane/apiserver/cluster.hpp"

namespace skiff::allocations {
namespace {

using api::Value;
using test::Call;

const std::string kPods = "/api/v1/namespaces/default/pods";
const std::string kConfigMaps = "/api/v1/namespaces/default/configmaps";
constexpr std::size_t kWatchers = 100;
constexpr int kNodes = 100;

Value object(const std::string& kind, const std::string& prefix, int number) {
  std::ifstream file(test::source_path("tests/bench/objects/" + kind + ".json"));
  std::string text(std::istreambuf_iterator<char>(file), {});
  constexpr std::string_view kPlaceholder = "{number}";
  for (std::size_t at = 0; (at = text.find(kPlaceholder, at)) != std::string::npos;) {
    text.replace(at, kPlaceholder.size(), std::to_string(number));
  }
  Value value = api::parse_json(text).value();
  value.member("metadata").set("name", prefix + "-" + std::to_string(number));
  return value;
}

Call write(std::string method, std::string target, const Value& body,
           std::string type = "application/json") {
  Call call{.method = std::move(method), .target = std::move(target), .body = api::to_json(body)};
  call.headers.add("Content-Type", std::move(type));
  return call;
}

// Discards the response, so that only the server's allocations count.
class Sink final : public http::Exchange {
 public:
  void respond(http::Response response) override {
    status = response.status;
    if (status >= 300) fmt::print(stderr, "{}\n", http::join(response.body));
    count_lines(response.body);
  }
  Task<Result<void>> start(http::Response response) override {
    respond(std::move(response));
    return write({});
  }
  Task<Result<void>> write(http::Buffers part) override {
    count_lines(part);
    co_return Result<void>();
  }
  void abort() noexcept override { status = 500; }
  Task<Result<http::ByteStream*>> upgrade(http::Headers /*headers*/) override {
    co_return Error{Code::internal, "upgrades are not supported"};
  }
  bool responded() const noexcept override { return status != 0; }

  int status = 0;
  std::ptrdiff_t lines = 0;

 private:
  void count_lines(const http::Buffers& buffers) {
    for (const http::Buffer& buffer : buffers) {
      const std::string_view bytes = buffer.bytes();
      for (std::size_t at = 0; (at = bytes.find('\n', at)) != bytes.npos; ++at) ++lines;
    }
  }
};

class Operations {
 public:
  explicit Operations(Costs& costs) : costs_(costs) {
    create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", api::parse_yaml(R"(
      metadata: {name: jane}
      roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
      subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: jane}])")
                                                                         .value());
    create("/api/v1/namespaces/default/serviceaccounts",
           api::parse_yaml("metadata: {name: default}").value());
  }

  void requests() {
    add("create-configmap",
        [](int i) { return write("POST", kConfigMaps, object("configmap", "a", i)); });
    add("create-pod", [](int i) { return write("POST", kPods, object("pod", "a", i)); });
    add("get-pod", [](int i) { return Call{.target = pod_path(i)}; });
    add("list-100-pods", [](int) { return Call{.target = kPods + "?limit=100"}; });
    add("list-pods-by-label",
        [](int) { return Call{.target = kPods + "?labelSelector=app.kubernetes.io/name%3Dweb"}; });
    add("update-pod", [this](int i) {
      Value pod = api::parse_json(cluster_.get(pod_path(i)).body).value();
      pod.member("metadata").member("labels").set("step", "update");
      return write("PUT", pod_path(i), pod);
    });
    for (const std::string type : {"merge", "strategic-merge"}) {
      add(type + "-patch-pod", [&](int i) {
        Value patch;
        patch.member("metadata").member("labels").set("step", type);
        return write("PATCH", pod_path(i), patch, "application/" + type + "-patch+json");
      });
    }
    add("apply-pod", [this](int i) {
      const std::string target = kPods + "/b-" + std::to_string(i) + "?fieldManager=bench";
      Value pod = object("pod", "b", i);
      request(write("PATCH", target, pod, "application/apply-patch+yaml"))();
      pod.member("metadata").member("labels").set("step", "apply");
      return write("PATCH", target, pod, "application/apply-patch+yaml");
    });
  }

  // The number of allocations must not depend on the size of the spec.
  void status_patches(int containers) {
    add("patch-status-of-" + std::to_string(containers) + "-containers", [&](int i) {
      Value pod = object("pod", "a", i);
      const Value first = pod["spec"]["containers"].items().front();
      auto& list = pod.member("spec").member("containers").mutable_items();
      list.clear();
      for (int n = 0; n < containers; ++n)
        list.emplace_back(first).set("name", fmt::format("c{}", n));
      create(kPods, pod);
      // As an informer does.
      cached_ = cluster_
                    .run(cluster_.client().get(
                        client::resources::kPods.at("default", "a-" + std::to_string(i))))
                    .value();
      cached_->root();
      return write("PATCH", pod_path(i) + "/status",
                   api::parse_yaml("status: {phase: Running}").value(),
                   "application/strategic-merge-patch+json");
    });
  }

  void watch_events() {
    std::deque<Sink> watchers(kWatchers);
    TaskGroup group(cluster_.env().executor);
    for (Sink& watcher : watchers) {
      const Call watch{.target = kConfigMaps + "?watch=1"};
      group.spawn("watch", cluster_.api().handle(test::to_request(watch, "jane"), watcher));
    }
    cluster_.advance(1s);
    const std::ptrdiff_t initial = watchers.front().lines;
    costs_.push_back(measure("create-configmap-with-100-watchers", [&](int i) {
      return [&, i, send = request(write("POST", kConfigMaps, object("configmap", "a", i)))] {
        send();
        run_until([&] {
          return std::ranges::count(watchers, initial + i + 1, &Sink::lines) == kWatchers;
        });
      };
    }));
    stop(group);
  }

  void scheduling() {
    for (int i = 0; i < kNodes; ++i) create("/api/v1/nodes", object("node", "node", i));
    client::InformerFactory informers(cluster_.env(), cluster_.client());
    scheduler::Scheduler scheduler(cluster_.env(), cluster_.client(), informers, {});
    int bound = 0;
    informers.get(client::resources::kPods).add_handler([&](const auto& before, const auto& now) {
      const auto has_node = [](const api::ObjectPtr& pod) {
        return pod && !(*pod)["spec"]["nodeName"].as_string().empty();
      };
      if (has_node(now) && !has_node(before)) ++bound;
    });
    TaskGroup group(cluster_.env().executor);
    informers.start(group);
    scheduler.start(group);
    cluster_.advance(1s);
    // No controller runs to remove the taint of new nodes.
    const Value tolerations = api::parse_yaml("[{operator: Exists}]").value();
    costs_.push_back(measure("create-and-schedule-pod", [&](int i) {
      Value pod = object("pod", "a", i);
      pod.member("spec").set("tolerations", tolerations);
      return [&, i, send = request(write("POST", kPods, pod))] {
        send();
        run_until([&] { return bound == i + 1; });
      };
    }));
    stop(group);
  }

 private:
  static std::string pod_path(int i) { return kPods + "/a-" + std::to_string(i); }

  // Not as a member of system:masters, who skip RBAC and priority and fairness.
  std::function<void()> request(Call call, const std::string& user = "jane") {
    const auto prepared = std::make_shared<http::Request>(test::to_request(std::move(call), user));
    return [this, prepared] {
      Sink sink;
      cluster_.run(cluster_.api().handle(std::move(*prepared), sink));
      SKIFF_ASSERT(sink.status / 100 == 2, "a request failed");
    };
  }

  void create(const std::string& path, const Value& value) {
    request(write("POST", path, value), "admin")();
  }

  void add(std::string operation, const std::function<Call(int)>& call) {
    costs_.push_back(measure(std::move(operation), [&](int i) { return request(call(i)); }));
  }

  template <class Condition>
  void run_until(Condition condition) {
    const TimePoint limit = cluster_.clock().now() + 1min;
    while (!condition()) {
      SKIFF_ASSERT(cluster_.clock().now() < limit, "an operation did not complete");
      cluster_.advance(1ms);
    }
  }

  void stop(TaskGroup& group) {
    group.cancel();
    cluster_.run(group.join());
  }

  Costs& costs_;
  test::Cluster cluster_;
  api::ObjectPtr cached_;
};

}  // namespace

void measure_api(Costs& costs) {
  Operations(costs).requests();
  for (const int containers : {2, 20}) Operations(costs).status_patches(containers);
  Operations(costs).watch_events();
  Operations(costs).scheduling();
}

}  // namespace skiff::allocations
