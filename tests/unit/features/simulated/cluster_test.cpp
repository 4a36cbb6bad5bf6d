// A control plane inside a test, as a project that links skiff would use it.
#include <catch2/catch_test_macros.hpp>

#include "skiff/features/simulated/cluster.hpp"

namespace skiff::test::cluster_test {
namespace {

using client::resources::kDeployments;
using client::resources::kPods;

constexpr std::string_view kWeb = R"(
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 20
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: c, image: i, resources: {requests: {cpu: "1"}}}]}
)";

std::int64_t available(simulated::Cluster& cluster) {
  const auto web = cluster.run(cluster.client().get(kDeployments.at("default", "web")));
  return web ? (**web)["status"]["availableReplicas"].as_int() : -1;
}

std::vector<std::string> placements(simulated::Cluster& cluster) {
  const auto pods = cluster.run(cluster.client().list(kPods, {}));
  std::vector<std::string> out;
  for (const api::ObjectPtr& pod : pods->items) {
    out.push_back(pod->name() + " on " + (*pod)["spec"]["nodeName"].as_string());
  }
  return out;
}

// Loses every fifth write: half of them before they happen, half after.
class Unreliable final : public client::Client {
 public:
  explicit Unreliable(client::Client& api) : api_(api) {}
  Task<Result<api::ObjectPtr>> get(client::Ref ref) override { return api_.get(std::move(ref)); }
  Task<Result<client::List>> list(client::Ref ref, client::ListOptions options) override {
    return api_.list(std::move(ref), std::move(options));
  }
  Task<Result<std::unique_ptr<client::WatchStream>>> watch(client::Ref ref,
                                                           client::ListOptions options) override {
    return api_.watch(std::move(ref), std::move(options));
  }
  Task<Result<api::ObjectPtr>> create(client::Ref ref, api::Value object,
                                      client::WriteOptions options) override {
    return lossy(api_.create(std::move(ref), std::move(object), std::move(options)));
  }
  Task<Result<api::ObjectPtr>> update(client::Ref ref, api::Value object,
                                      client::WriteOptions options) override {
    return lossy(api_.update(std::move(ref), std::move(object), std::move(options)));
  }
  Task<Result<api::ObjectPtr>> patch(client::Ref ref, api::PatchType type, api::Value patch,
                                     client::WriteOptions options) override {
    return lossy(api_.patch(std::move(ref), type, std::move(patch), std::move(options)));
  }
  Task<Result<api::ObjectPtr>> remove(client::Ref ref, client::DeleteOptions options) override {
    return lossy(api_.remove(std::move(ref), std::move(options)));
  }
  Task<std::vector<Result<api::ObjectPtr>>> batch(std::vector<client::Write> writes) override {
    return api_.batch(std::move(writes));
  }

 private:
  Task<Result<api::ObjectPtr>> lossy(Task<Result<api::ObjectPtr>> write) {
    const int position = ++count_ % 10;
    const Error lost{Code::unavailable, "the connection broke"};
    if (position == 3) co_return lost;
    auto result = co_await std::move(write);
    if (position == 7) co_return lost;
    co_return result;
  }
  client::Client& api_;
  int count_ = 0;
};

}  // namespace

TEST_CASE("a Deployment runs in an embedded cluster") {
  simulated::ClusterOptions options;
  options.nodes = 3;
  simulated::Cluster cluster(std::move(options));
  const auto applied = cluster.apply(kWeb);
  REQUIRE((applied ? "" : applied.error().message) == "");
  CHECK(cluster.run_until([&] { return available(cluster) == 20; }, 1min));
  CHECK(cluster.apply("apiVersion: v1\nkind: Nonsense\nmetadata: {name: a}").error().message ==
        "Nonsense a: unknown kind");
}

TEST_CASE("the same seed gives the same cluster") {
  const auto run = [](std::uint64_t seed) {
    simulated::ClusterOptions options;
    options.nodes = 5;
    options.seed = seed;
    simulated::Cluster cluster(std::move(options));
    REQUIRE(cluster.apply(kWeb).has_value());
    cluster.run_for(30s);
    return placements(cluster);
  };
  const auto first = run(7);
  CHECK(first.size() == 20);
  CHECK(first == run(7));
  CHECK(first != run(8));
}

TEST_CASE("controllers converge despite lost writes and restarts") {
  for (std::uint64_t seed = 1; seed <= 10; ++seed) {
    simulated::ClusterOptions options;
    options.nodes = 3;
    options.seed = seed;
    options.wrap_client = [](client::Client& api, const std::string&) {
      return std::make_unique<Unreliable>(api);
    };
    simulated::Cluster cluster(std::move(options));
    REQUIRE(cluster.apply(kWeb).has_value());
    for (std::uint64_t i = 0; i < 5; ++i) {
      cluster.run_for(std::chrono::milliseconds((seed * 37 + i * 11) % 90));
      cluster.restart_controllers();
    }
    CHECK(cluster.run_until([&] { return available(cluster) == 20; }, 10min));
    CHECK(placements(cluster).size() == 20);
  }
}

}  // namespace skiff::test::cluster_test
