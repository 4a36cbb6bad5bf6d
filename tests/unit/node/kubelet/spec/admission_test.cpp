// Tests kubelet pod admission and resource allocation.
#include <catch2/catch_test_macros.hpp>

#include "pod/allocation_manager.hpp"
#include "spec/admission.hpp"
#include "unit/node/kubelet/builders.hpp"

namespace admission_test {

using namespace skiff;
using namespace skiff::kubelet;

TEST_CASE("unsupported pods are rejected") {
  const auto with_sysctl = [](const std::string& name, const std::string& more = "") {
    return "{" + more + "securityContext: {sysctls: [{name: " + name + ", value: '1'}]}}";
  };
  struct Row {
    std::string spec;
    const char* reason;
  };
  const Row rows[] = {
      {"{}", ""},
      {"{os: {name: linux}}", ""},
      {"{os: {name: windows}}", "PodOSNotSupported"},
      {"{nodeSelector: {kubernetes.io/os: windows}}", ""},
      {"{securityContext: {supplementalGroupsPolicy: Merge}}", ""},
      {"{securityContext: {supplementalGroupsPolicy: Strict}}",
       "SupplementalGroupsPolicyNotSupported"},
      {with_sysctl("kernel.shm_rmid_forced"), ""},
      {with_sysctl("kernel/shm_rmid_forced"), ""},
      {with_sysctl("net/core/somaxconn"), ""},
      {with_sysctl("net.core.somaxconn", "hostNetwork: true, "), "SysctlForbidden"},
      {with_sysctl("kernel.sem"), ""},
      {with_sysctl("kernel.sem_next_id"), "SysctlForbidden"},
      {with_sysctl("kernel.msgmax"), "SysctlForbidden"},
      {with_sysctl("net.ipv4.tcp_syncookies"), ""},
      {with_sysctl("net.ipv4.tcp_syncookies", "hostNetwork: true, "), "SysctlForbidden"},
      {with_sysctl("kernel.shm_rmid_forced", "hostIPC: true, "), "SysctlForbidden"},
  };
  for (const Row& row : rows) {
    INFO(row.spec);
    const auto rejection =
        check_admission(*builders::typed_pod(row.spec), false, {"net.core.*", "kernel.sem"});
    CHECK((rejection ? rejection->reason : "") == row.reason);
  }
  CHECK(check_admission(*builders::typed_pod("{}", "{labels: {kubernetes.io/os: windows}}"), true,
                        {}));
}

TEST_CASE("names of sysctls") {
  CHECK(sysctl_name("kernel/shm_rmid_forced") == "kernel.shm_rmid_forced");
  CHECK(sysctl_name("net.ipv4.conf.eth0/100.forwarding") == "net.ipv4.conf.eth0/100.forwarding");
  CHECK(sysctl_name("net/ipv4/conf/eth0.100/forwarding") == "net.ipv4.conf.eth0/100.forwarding");
}

TEST_CASE("a pod's peak resource requests") {
  const std::string spec =
      "{overhead: {cpu: 10m}, containers: [{resources: {requests: {cpu: 100m, memory: 1Mi}}},"
      "{resources: {requests: {cpu: 200m}}}], initContainers: [{resources: {requests: {cpu: 150m, "
      "memory: 5Mi}}}, {restartPolicy: Always, resources: {requests: {cpu: 50m, memory: 1Mi}}},"
      "{resources: {requests: {cpu: 400m}}}]}";
  const ResourceAmounts amounts = requests_of(*builders::typed_pod(spec));
  CHECK(amounts.cpu_milli == 460);  // the last init container beside the sidecar, and the overhead
  CHECK(amounts.memory_bytes == 5 << 20);
}

TEST_CASE("node resources are not allocated twice") {
  const std::map<std::string, std::string> allocatable = {
      {"cpu", "2"}, {"memory", "1Gi"}, {"pods", "3"}};
  AllocationManager allocations(allocatable);
  allocations.reserve_resources("a", {1500, 100});
  CHECK(allocations.shortages("b", {500, 0}, nullptr).empty());
  CHECK(allocations.shortages("a", {2000, 100}, nullptr).empty());  // its own share counts once
  const auto both = allocations.shortages("b", {501, 2LL << 30}, nullptr);
  REQUIRE(both.size() == 2);
  CHECK(both[0].message ==
        "Node didn't have enough resource: cpu, requested: 501, used: 1500, capacity: 2000");
  CHECK(both[0].missing == 1);
  CHECK(both[1].resource == "memory");

  std::string notified;
  allocations.on_capacity([&](const std::string& uid) {
    notified += uid;
    if (uid == "c") allocations.reserve_resources("c", {900, 0});
  });
  allocations.wait_for_capacity("b", 0, false);
  allocations.wait_for_capacity("c", 10, false);
  allocations.wait_for_capacity("d", 0, false);
  allocations.wait_for_capacity("e", 0, true);
  allocations.reserve_resources("a", {1000, 100});
  CHECK(notified == "cebdebd");  // by priority, QoS class and waiting time; again after a grant
  allocations.release("a");
  CHECK(notified == "cebdebdebd");
}

TEST_CASE("a host port belongs to one pod") {
  const std::map<std::string, std::string> allocatable;
  AllocationManager allocations(allocatable);
  const auto pod = [](const std::string& port) {
    return builders::typed_pod("{containers: [{ports: [{" + port + "}]}]}");
  };
  CHECK(allocations.reserve_ports("a", *pod("hostPort: 80, hostIP: 192.0.2.1")));
  CHECK(allocations.reserve_ports("b", *pod("hostPort: 80, hostIP: 192.0.2.2")));
  CHECK(allocations.reserve_ports("c", *pod("hostPort: 80, protocol: UDP")));
  CHECK_FALSE(allocations.reserve_ports("d", *pod("hostPort: 80")));
  CHECK(allocations.reserve_ports("b", *pod("hostPort: 80, hostIP: '::'")));  // as the scheduler
  CHECK(allocations.reserve_ports("a", *pod("hostPort: 80, hostIP: 192.0.2.1")));  // its own
  allocations.release("a");
  allocations.release("b");
  CHECK(allocations.reserve_ports("d", *pod("hostPort: 80, hostIP: 0.0.0.0")));
  const auto with_init = [](const std::string& policy) {
    return builders::typed_pod("{initContainers: [{" + policy + "ports: [{hostPort: 80}]}]}");
  };
  CHECK_FALSE(allocations.reserve_ports("e", *with_init("restartPolicy: Always, ")));
  CHECK(allocations.reserve_ports("e", *with_init("")));
}

}  // namespace admission_test
