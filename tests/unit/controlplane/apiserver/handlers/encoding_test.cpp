#include <catch2/catch_test_macros.hpp>

#include "unit/controlplane/apiserver/cluster.hpp"

namespace skiff::test::encoding_test {

TEST_CASE("a large read ends with its client, and a large write does not") {
  Cluster cluster;
  const std::string maps = "/api/v1/namespaces/default/configmaps?pretty=true";
  const Recorder write = cluster.send(
      "POST", maps,
      R"({"metadata":{"name":"a"},"data":{"a":")" + std::string(500'000, 'x') + "\"}}");
  CHECK(write.status == 201);
  CHECK_FALSE(write.ends_with_client);
  CHECK(cluster.get(maps).ends_with_client);
}

}  // namespace skiff::test::encoding_test
