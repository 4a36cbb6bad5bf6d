#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>

#include "aggregator/front_proxy_trust.hpp"
#include "replicas.hpp"

namespace skiff::test::snapshot_test {

TEST_CASE("servers restore their own objects after a snapshot has ended their watches") {
  const std::string path =
      GENERATE("/api/v1/namespaces/default/services/kubernetes",
               "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication");
  CAPTURE(path);
  Replicas r;
  r.tasks.spawn("trust", apiserver::sync_front_proxy_trust(r.env, &r.registry(0), {}));
  r.run(r.clock.sleep_for(5s));
  for (std::size_t n = 0; n < Replicas::kCount; ++n) r.log(n).receive_snapshot();
  r.run(r.clock.sleep_for(5s));
  REQUIRE(r.status(0, "DELETE", path) == 200);
  r.run(r.clock.sleep_for(5s));
  CHECK(r.status(0, "GET", path) == 200);
}

}  // namespace skiff::test::snapshot_test
