#include "devices/resource_claims.hpp"

#include <catch2/catch_test_macros.hpp>

#include "support/fake_client.hpp"
#include "support/loop.hpp"

namespace resource_claims_test {

using namespace skiff;

TEST_CASE("a DRA driver with a long socket path is monitored") {
  skiff::test::Loop loop;
  skiff::test::FakeClient fake{loop.env};
  kubelet::Options options;
  options.node_name = "n1";
  kubelet::DraManager manager(loop.env, fake, options);
  kubelet::Plugin driver;
  driver.name = "gpu.test";
  driver.endpoint = "/" + std::string(120, 'x') + "/dra.sock";
  driver.versions.emplace_back("v1.DRAPlugin");
  const auto run = [&]() -> Task<void> {
    co_await manager.start();
    const Result<void> added = co_await manager.add(driver);
    CHECK(added.has_value());
    co_await manager.run();
  };
  skiff::test::Tasks tasks(loop);
  tasks.group.spawn("run", run());
  loop.run(2min);
  CHECK(fake.lists > 1);  // at the start, and to delete the slices of the absent driver
  skiff::test::Tasks stopping(loop);
  stopping.group.spawn("stop", manager.stop());
  loop.run();
}

}  // namespace resource_claims_test
