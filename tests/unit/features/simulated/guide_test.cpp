// The example of docs/guides/embedding.md. tests/tidy/documents.py checks that it is the same.
#include <catch2/catch_test_macros.hpp>
#include <skiff/api/client/resource.hpp>
#include <skiff/api/views/apps.hpp>
#include <skiff/features/simulated/cluster.hpp>

// Whether three pods of the Deployment "web" in `manifest` are ready within a minute.
bool becomes_ready(std::string_view manifest) {
  skiff::simulated::ClusterOptions options;
  options.nodes = 3;
  skiff::simulated::Cluster cluster(std::move(options));
  cluster.apply(manifest).value();
  const skiff::client::Resource<skiff::api::appsv1::Deployment> deployments(cluster.client());
  const auto is_ready = [&] {
    const auto web = cluster.run(deployments.get({"default", "web"}));
    return web && (*web)->status().ready_replicas() == 3;
  };
  return cluster.run_until(is_ready, std::chrono::minutes(1));
}

namespace guide_test {

TEST_CASE("the example of the embedding guide waits for its pods") {
  const auto manifest = [](const std::string& cpu) {
    return R"(
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 3
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web, resources: {requests: {cpu: )" +
           cpu + "}}}]}";
  };
  CHECK(becomes_ready(manifest("1")));
  CHECK_FALSE(becomes_ready(manifest("1000")));
}

}  // namespace guide_test
