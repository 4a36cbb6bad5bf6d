#include <catch2/catch_test_macros.hpp>

#include "devices/cdi.hpp"
#include "eviction/storage_limits.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace configuration_test {

using namespace skiff;
using namespace skiff::kubelet;

TEST_CASE("a KubeletConfiguration is applied and unsupported fields are reported") {
  Options options;
  const auto ignored = read_configuration(R"(
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
maxPods: 20
allowedUnsafeSysctls: ['net/core/*']
cgroupDriver: systemd
evictionHard: {memory.available: 200Mi, nodefs.available: 10%}
evictionSoft: {memory.available: 300Mi, pid.available: 0%}
evictionSoftGracePeriod: {memory.available: 1m30s}
evictionMaxPodGracePeriod: 60
kubeReserved: {cpu: 100m, memory: 1Gi}
systemReserved: {cpu: 400m}
shutdownGracePeriod: 30s
shutdownGracePeriodCriticalPods: 10s
registerWithTaints: [{key: a, value: b, effect: NoSchedule}]
providerID: metal://rack-1
)",
                                          options);
  REQUIRE(ignored.has_value());
  CHECK(*ignored == std::vector<std::string>{"cgroupDriver"});
  CHECK(options.max_pods == 20);
  CHECK(options.unsafe_sysctls == std::vector<std::string>{"net.core.*"});
  CHECK(options.eviction_hard ==
        EvictionThresholds{{"memory.available", "200Mi"}, {"nodefs.available", "10%"}});
  CHECK(options.eviction_soft_grace.at("memory.available") == 90s);
  CHECK(options.eviction_max_grace == 60s);
  CHECK(options.reserved.at("cpu") == "500m");
  CHECK(options.shutdown_grace == 30s);
  CHECK(options.node_taints == std::vector<std::string>{"a=b:NoSchedule"});
  CHECK(options.provider_id == "metal://rack-1");
  REQUIRE(read_configuration("{kind: KubeletConfiguration, maxPods: 0}", options).has_value());
  CHECK(options.max_pods == 110);
}

TEST_CASE("invalid KubeletConfiguration values are reported by field") {
  const std::pair<const char*, const char*> rows[] = {
      {"maxPods: -1", "maxPods"},
      {"allowedUnsafeSysctls: ['kernel.*']", "allowedUnsafeSysctls"},
      {"allowedUnsafeSysctls: ['net.*.x']", "allowedUnsafeSysctls"},
      {"maxPods: many", "maxPods"},
      {"evictionHard: {memory.free: 1Gi}", "evictionHard"},
      {"evictionSoft: {memory.available: 1Gi}", "evictionSoft"},
      {"shutdownGracePeriod: 500ms", "shutdownGracePeriod"},
      {"shutdownGracePeriod: soon", "shutdownGracePeriod"},
      {"shutdownGracePeriodCriticalPods: 10s", "shutdownGracePeriodCriticalPods"},
      {"imageGCHighThresholdPercent: 50", "imageGCLowThresholdPercent"},
      {"systemReserved: {mem: 1Gi}", "systemReserved"},
      {"evictionSoftGracePeriod: {memory.available: -1s}", "evictionSoftGracePeriod"},
      {"kubeReserved: {cpu: lots}", "kubeReserved"},
  };
  for (const auto& [line, field] : rows) {
    INFO(line);
    Options options;
    const auto read =
        read_configuration(std::string("kind: KubeletConfiguration\n") + line, options);
    REQUIRE_FALSE(read.has_value());
    CHECK(read.error().message.starts_with(field));
  }
  Options options;
  CHECK_FALSE(read_configuration("kind: Pod", options).has_value());
}

TEST_CASE("a pod over its storage limit is evicted with a reason") {
  const Value document = api::parse_yaml(R"(
spec:
  volumes:
  - {name: cache, emptyDir: {sizeLimit: 1Mi}}
  - {name: rest, emptyDir: {}}
  - {name: memory, emptyDir: {medium: Memory, sizeLimit: 1Ki}}
  containers:
  - {name: one, resources: {limits: {ephemeral-storage: 2Mi}}}
  - {name: two, resources: {limits: {ephemeral-storage: 1Mi}}}
)")
                             .value();
  const corev1::Pod pod(document);
  constexpr std::uint64_t kMega = 1 << 20;
  CHECK(has_storage_limits(pod));
  CHECK(storage_eviction_message(pod, {}).empty());
  CHECK(storage_eviction_message(pod, {{{"memory", {5000}}}, {}}).empty());
  CHECK(storage_eviction_message(pod, {{{"cache", {kMega + 1}}}, {}}) ==
        "Usage of EmptyDir volume \"cache\" exceeds the limit \"1Mi\". ");
  CHECK(storage_eviction_message(pod, {{}, {{"two", {kMega + 1}}}}) ==
        "Container two exceeded its local ephemeral storage limit \"1Mi\". ");
  CHECK(storage_eviction_message(pod, {{{"rest", {3 * kMega}}}, {}}).empty());
  CHECK(!storage_eviction_message(pod, {{{"rest", {3 * kMega}}}, {}, 1}).empty());
  CHECK(!storage_eviction_message(pod, {{{"rest", {3 * kMega}}}, {{"debugger", {1}}}}).empty());
  CHECK(storage_eviction_message(pod, {{}, {{"two", {3 * kMega + 1}}}}) ==
        "Pod ephemeral local storage usage exceeds the total limit of containers 3Mi. ");
}

TEST_CASE("CDI devices add their container edits") {
  const auto yaml = api::parse_yaml(R"(
cdiVersion: 0.6.0
kind: vendor.test/gpu
containerEdits: {env: [DRIVER=1]}
devices:
- name: zero
  containerEdits:
    env: [GPU=0, EMPTY=]
    deviceNodes: [{path: /dev/gpu0, hostPath: /dev/null}, {path: /dev/ctl, permissions: r}]
    mounts: [{hostPath: /lib/x, containerPath: /usr/x, options: [ro, bind]}]
- name: hooked
  containerEdits:
    hooks: [{hookName: createContainer, path: /bin/x}]
    mounts: [{hostPath: /lib/x, containerPath: /usr/x}]
)");
  const std::vector documents = {api::decode_record<CdiSpec>(yaml.value()).value()};
  DeviceEdits edits;
  REQUIRE(add_cdi_device(documents, "vendor.test/gpu=zero", edits).has_value());
  const std::vector<std::pair<std::string, std::string>> env = {
      {"DRIVER", "1"}, {"GPU", "0"}, {"EMPTY", ""}};
  CHECK(edits.env == env);
  REQUIRE(edits.devices.size() == 2);
  CHECK(edits.devices[0].host_path == "/dev/null");
  CHECK(edits.devices[1].host_path == "/dev/ctl");
  CHECK(edits.devices[1].permissions == "r");
  REQUIRE(edits.mounts.size() == 1);
  CHECK(edits.mounts[0].read_only);
  const auto unknown = add_cdi_device(documents, "vendor.test/gpu=one", edits);
  REQUIRE_FALSE(unknown.has_value());
  CHECK(unknown.error().code == Code::not_found);
  REQUIRE(add_cdi_device(documents, "vendor.test/gpu=hooked", edits).has_value());
  REQUIRE(add_cdi_device(documents, "vendor.test/gpu=hooked", edits).has_value());
  CHECK(edits.cdi_devices == std::vector<std::string>{"vendor.test/gpu=hooked"});
  CHECK(edits.mounts.size() == 1);
  REQUIRE(edits.hooks.size() == 1);
  CHECK(edits.hooks[0].stage == runtime::Hook::Stage::create_container);
  for (const char* bad : {"{hookName: later, path: /x}", "{hookName: poststop, path: x}",
                          "{hookName: poststop, path: /x, timeout: 0}"}) {
    CHECK_FALSE(api::decode_record<runtime::Hook>(api::parse_yaml(bad).value()).has_value());
  }
}

TEST_CASE("the default memory eviction threshold suits small machines") {
  CHECK(default_eviction_hard(256 << 20).at("memory.available") == "25Mi");
  CHECK(default_eviction_hard(std::int64_t{8} << 30) == Options().eviction_hard);
}

}  // namespace configuration_test
