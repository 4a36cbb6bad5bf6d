// What a node does with objects that only a compromised API server could send.
#include "common/node_policy.hpp"

#include "spec/container_config.hpp"
#include "unit/node/kubelet/pod/worker_fixture.hpp"

namespace skiff::kubelet::node_policy_test {
namespace {

constexpr const char* kPlainContainer = "containers: [{name: a, image: 'demo:1'}]";

TEST_CASE("node policy: names that would leave their directory") {
  const auto accepts = [](const std::string& metadata, const std::string& spec) {
    const Value pod = builders::yaml("{metadata: {" + metadata + "}, spec: {" + spec + "}}");
    return has_safe_file_names(corev1::Pod(pod));
  };
  const std::string good = "name: a, namespace: b, uid: c";
  CHECK(accepts(good, kPlainContainer));
  CHECK_FALSE(accepts("name: a, namespace: b, uid: ../../../etc", ""));
  CHECK_FALSE(accepts("name: a/b, namespace: b, uid: c", ""));
  CHECK_FALSE(accepts("name: a, namespace: .., uid: c", ""));
  CHECK_FALSE(accepts("name: a, namespace: b", ""));
  for (const std::string list :
       {"containers", "initContainers", "ephemeralContainers", "volumes"}) {
    CHECK_FALSE(accepts(good, list + ": [{name: ../x}]"));
    CHECK_FALSE(accepts(good, list + ": [{name: ''}]"));
  }
}

TEST_CASE("node policy: every step checks the pod that it is given") {
  builders::Node node(std::string("{") + kPlainContainer + "}");
  node.options.pod_security = SecurityLevel::baseline;
  const std::string outside = node.directory.path + "/outside";
  const auto refusals = [&](const std::string& fields) {
    const std::string mount = fields.starts_with("volumes") ? ", " + builders::kMountV : "";
    const PodPtr pod(api::Object::make(
        builders::pod("{" + fields + "containers: [{name: a, image: 'demo:1'" + mount + "}]}")));
    const bool sandbox = sandbox_config(*pod, node.options, 0).has_value();
    const bool container =
        container_config(*pod, find_container(*pod, "a"), {}, {}, node.options).has_value();
    std::optional<Result<void>> volumes;
    asio::co_spawn(node.loop.io, node.volumes.set_up(pod, {}),
                   [&](std::exception_ptr, Result<void> result) { volumes = std::move(result); });
    node.loop.run(1min);
    REQUIRE(volumes);
    return int{!sandbox} + int{!container} + int{!volumes->has_value()};
  };
  CHECK(refusals("") == 0);
  CHECK(refusals("hostPID: true, ") == 3);
  CHECK(refusals("os: {name: windows}, ") == 3);
  CHECK(refusals("volumes: [{name: v, hostPath: {type: DirectoryOrCreate, path: " + outside +
                 "}}], ") == 3);
  CHECK(refusals("volumes: [{name: v, downwardAPI: {items: [{path: " + outside +
                 ", fieldRef: {fieldPath: metadata.name}}]}}], ") == 3);

  Value settings = builders::yaml("{metadata: {name: settings}}");
  settings.member("data").set(outside, "text");
  const client::Ref ref = client::resources::kConfigMaps.at("default", "settings");
  REQUIRE(node.api.create_now(ref, std::move(settings)).has_value());
  CHECK(refusals("volumes: [{name: v, configMap: {name: settings}}], ") == 1);
  CHECK_FALSE(std::filesystem::exists(outside));
}

TEST_CASE("node policy: persistent volumes") {
  const auto accepts = [](const std::string& name, const std::string& source) {
    const Value volume = builders::yaml("{metadata: {name: " + name + "}, spec: {" + source + "}}");
    return check_volume_policy(SecurityLevel::baseline, corev1::PersistentVolume(volume),
                               "/storage")
        .has_value();
  };
  CHECK(accepts("a", "local: {path: /storage/a}"));
  const std::string own = "a, annotations: {pv.kubernetes.io/provisioned-by: skiff.io/local-path}";
  CHECK(accepts(own, "local: {path: /moved/a}"));
  CHECK(accepts(own, "hostPath: {path: /storage/a}"));  // imported from k3s
  CHECK_FALSE(accepts(own, "nfs: {server: s}"));
  CHECK(accepts("a", "csi: {driver: d}, mountOptions: [noatime]"));
  CHECK_FALSE(accepts("a", "local: {path: /storage/a}, mountOptions: [move]"));
  CHECK_FALSE(accepts("a", "local: {path: /storage/a/link}"));
  CHECK_FALSE(accepts("../pki", "local: {path: /storage/../pki}"));
  CHECK_FALSE(accepts("a", "hostPath: {path: /storage/a}"));
  CHECK_FALSE(accepts("a", "local: {path: /storage/a}, nfs: {server: s}"));
}

}  // namespace
}  // namespace skiff::kubelet::node_policy_test
