#include <catch2/catch_test_macros.hpp>

#include "skiff/api/codec.hpp"
#include "unit/controlplane/controllers/manager.hpp"

namespace volume_binder_test {

using namespace skiff;

TEST_CASE("a claim follows the phases of its volume") {
  test::Loop loop;
  test::FakeClient server(loop.env);
  const test::Manager manager(loop, server, {"persistentvolume-binder"});
  const client::Ref volume = client::resources::kPersistentVolumes.at("", "v");
  const client::Ref claim = client::resources::kPersistentVolumeClaims.at("a", "c");
  for (const client::Ref& at : {volume, claim}) {
    const std::string text =
        "{metadata: {name: " + at.name + "}, spec: {}, status: {phase: Pending}}";
    REQUIRE(server.create_now(at, api::parse_yaml(text).value()).has_value());
  }
  // Returns the claim's phase and volume afterwards.
  const auto patch = [&](const client::Ref& at, const char* text) {
    REQUIRE(server.patch_now(at, api::parse_yaml(text).value()).has_value());
    loop.run(1s);
    const api::Value now = server.find(claim)->root();
    return now["status"]["phase"].as_string() + " " + now["spec"]["volumeName"].as_string();
  };
  CHECK(patch(volume, "{}") == "Pending ");
  CHECK(patch(volume.sub("status"), "status: {phase: Available}") == "Pending v");
  CHECK(patch(volume.sub("status"), "status: {phase: Bound}") == "Bound v");
  REQUIRE(server.remove_now(volume).has_value());
  CHECK(patch(claim, "metadata: {annotations: null}") == "Pending v");
  CHECK(patch(claim.sub("status"), "status: {phase: Bound}") == "Pending v");
}

}  // namespace volume_binder_test
