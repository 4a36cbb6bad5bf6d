// The backup feature's routes, in an API server. No request here gets as far as a snapshot.
#include "routes.hpp"

#include "support/source_path.hpp"
#include "unit/controlplane/apiserver/replicas.hpp"
#include "unit/controlplane/apiserver/script.hpp"

namespace skiff::test::routes_test {
namespace {

void add_backup(registry::Registry& registry, apiserver::Options& api) {
  api.routes = backup::backup_routes(&registry, nullptr);
}

TEST_CASE("the export of the state") {
  Script(test::source_path("tests/unit/features/backup/testdata/state.txt"), add_backup).run();
}

TEST_CASE("without a quorum, a role that may have been revoked exports nothing") {
  Replicas r(1, add_backup);
  const Call grant = Replicas::call(
      "POST", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
      R"({"metadata":{"name":"jane"},"roleRef":{"kind":"ClusterRole","name":"cluster-admin"},)"
      R"("subjects":[{"kind":"User","name":"jane"}]})");
  REQUIRE(r.send(0, grant).status == 201);
  REQUIRE(r.status(1, "GET", "/skiff/v1/state", "", "jane") == 200);
  r.log(1).cut = true;
  CHECK(r.status(1, "GET", "/skiff/v1/state") == 503);
  CHECK(r.status(1, "GET", "/skiff/v1/snapshot") == 503);
  CHECK(r.status(1, "GET", "/skiff/v1/snapshot", "", "jane") == 503);
}

}  // namespace
}  // namespace skiff::test::routes_test
