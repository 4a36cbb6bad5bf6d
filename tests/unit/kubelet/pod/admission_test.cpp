// Tests kubelet pod admission and resource allocation.
#include <catch2/catch_test_macros.hpp>

#include "pod/admission.hpp"
#include "pod/allocation_manager.hpp"
#include "unit/kubelet/builders.hpp"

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
      {"{nodeSelector: {kubernetes.io/os: windows}}", "PodOSSelectorNodeLabelDoesNotMatch"},
      {with_sysctl("kernel.shm_rmid_forced"), ""},
      {with_sysctl("kernel/shm_rmid_forced"), ""},
      {with_sysctl("kernel.msgmax"), "SysctlForbidden"},
      {with_sysctl("net.ipv4.tcp_syncookies"), ""},
      {with_sysctl("net.ipv4.tcp_syncookies", "hostNetwork: true, "), "SysctlForbidden"},
      {with_sysctl("kernel.shm_rmid_forced", "hostIPC: true, "), "SysctlForbidden"},
  };
  for (const Row& row : rows) {
    INFO(row.spec);
    const auto no = check_admission(builders::pod(row.spec));
    CHECK((no ? no->reason : "") == row.reason);
  }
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
  const Amounts amounts = requests_of(builders::pod(spec));
  CHECK(amounts.cpu_milli == 460);  // the last init container beside the sidecar, and the overhead
  CHECK(amounts.memory_bytes == 5 << 20);
}

TEST_CASE("node resources are not allocated twice") {
  const std::map<std::string, std::string> allocatable = {
      {"cpu", "2"}, {"memory", "1Gi"}, {"pods", "3"}};
  AllocationManager state(allocatable);
  using Kind = AllocationManager::AdmitResult::Kind;
  state.reserve_resources("a", {1500, 100});
  CHECK(state.try_allocate("b", {500, 0}).kind == Kind::fits);
  CHECK(state.try_allocate("b", {501, 0}).kind == Kind::full);
  CHECK(state.try_allocate("b", {501, 0}).resource == "cpu");
  CHECK(state.try_allocate("b", {501, 0}).message ==
        "Node didn't have enough resource: cpu, requested: 501, used: 1500, capacity: 2000");
  CHECK(state.try_allocate("b", {2001, 0}).kind == Kind::never);
  CHECK(state.try_allocate("a", {2000, 100}).kind == Kind::fits);  // its own share counts once
  CHECK(state.try_allocate("b", {0, 2LL << 30}).resource == "memory");

  std::string notified;
  state.on_capacity([&](const std::string& uid) {
    notified += uid;
    if (uid == "c") state.reserve_resources("c", {900, 0});
  });
  state.wait_for_capacity("b", 0, false);
  state.wait_for_capacity("c", 10, false);
  state.wait_for_capacity("d", 0, false);
  state.wait_for_capacity("e", 0, true);
  state.reserve_resources("a", {1000, 100});
  CHECK(notified == "cebd");  // by priority, QoS class and waiting time
  state.release("a");
  CHECK(notified == "cebdebd");
}

TEST_CASE("a host port belongs to one pod") {
  const std::map<std::string, std::string> allocatable;
  AllocationManager state(allocatable);
  const auto pod = [](const std::string& port) {
    return builders::pod("{containers: [{ports: [{" + port + "}]}]}");
  };
  CHECK(state.reserve_ports("a", pod("hostPort: 80, hostIP: 192.0.2.1")));
  CHECK(state.reserve_ports("b", pod("hostPort: 80, hostIP: 192.0.2.2")));
  CHECK(state.reserve_ports("c", pod("hostPort: 80, protocol: UDP")));
  CHECK_FALSE(state.reserve_ports("d", pod("hostPort: 80")));
  CHECK(state.reserve_ports("a", pod("hostPort: 80, hostIP: 192.0.2.1")));  // its own
  state.release("a");
  state.release("b");
  CHECK(state.reserve_ports("d", pod("hostPort: 80, hostIP: 0.0.0.0")));
}
