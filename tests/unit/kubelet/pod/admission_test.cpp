// Tests kubelet pod admission and resource allocation.
#include <catch2/catch_test_macros.hpp>

#include "pod/admission.hpp"
#include "pod/allocation_manager.hpp"
#include "unit/kubelet/builders.hpp"

using namespace skiff;
using namespace skiff::kubelet;

TEST_CASE("pods that this node cannot run") {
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
    const auto no = refuse(made::pod(row.spec));
    CHECK((no ? no->reason : "") == row.reason);
  }
}

TEST_CASE("names of sysctls") {
  CHECK(sysctl_name("kernel/shm_rmid_forced") == "kernel.shm_rmid_forced");
  CHECK(sysctl_name("net.ipv4.conf.eth0/100.forwarding") == "net.ipv4.conf.eth0/100.forwarding");
  CHECK(sysctl_name("net/ipv4/conf/eth0.100/forwarding") == "net.ipv4.conf.eth0/100.forwarding");
}

TEST_CASE("what a pod asks for at its worst moment") {
  const std::string spec =
      "{overhead: {cpu: 10m}, containers: [{resources: {requests: {cpu: 100m, memory: 1Mi}}},"
      "{resources: {requests: {cpu: 200m}}}], initContainers: [{resources: {requests: {cpu: 150m, "
      "memory: 5Mi}}}, {restartPolicy: Always, resources: {requests: {cpu: 50m, memory: 1Mi}}},"
      "{resources: {requests: {cpu: 400m}}}]}";
  const Amounts amounts = requests_of(made::pod(spec));
  CHECK(amounts.cpu_milli == 460);  // the last init container beside the sidecar, and the overhead
  CHECK(amounts.memory_bytes == 5 << 20);
}

TEST_CASE("a node promises what it has, once") {
  const std::map<std::string, std::string> allocatable = {
      {"cpu", "2"}, {"memory", "1Gi"}, {"pods", "3"}};
  Ledger ledger(allocatable);
  using Kind = Ledger::Answer::Kind;
  ledger.promise("a", {1500, 100});
  CHECK(ledger.ask("b", {500, 0}).kind == Kind::fits);
  CHECK(ledger.ask("b", {501, 0}).kind == Kind::full);
  CHECK(ledger.ask("b", {501, 0}).resource == "cpu");
  CHECK(ledger.ask("b", {501, 0}).message ==
        "Node didn't have enough resource: cpu, requested: 501, used: 1500, capacity: 2000");
  CHECK(ledger.ask("b", {2001, 0}).kind == Kind::never);
  CHECK(ledger.ask("a", {2000, 100}).kind == Kind::fits);  // its own share counts once
  CHECK(ledger.ask("b", {0, 2LL << 30}).resource == "memory");

  std::string told;
  ledger.on_room([&](const std::string& uid) {
    told += uid;
    if (uid == "c") ledger.promise("c", {900, 0});
  });
  ledger.wait_for_room("b", 0);
  ledger.wait_for_room("c", 10);
  ledger.wait_for_room("d", 0);
  ledger.promise("a", {1000, 100});
  CHECK(told == "cbd");  // by priority, then in turn
  ledger.release("a");
  CHECK(told == "cbdbd");
}

TEST_CASE("a port of the host is one pod's") {
  const std::map<std::string, std::string> allocatable;
  Ledger ledger(allocatable);
  const auto pod = [](const std::string& port) {
    return made::pod("{containers: [{ports: [{" + port + "}]}]}");
  };
  CHECK(ledger.take_ports("a", pod("hostPort: 80, hostIP: 192.0.2.1")));
  CHECK(ledger.take_ports("b", pod("hostPort: 80, hostIP: 192.0.2.2")));
  CHECK(ledger.take_ports("c", pod("hostPort: 80, protocol: UDP")));
  CHECK_FALSE(ledger.take_ports("d", pod("hostPort: 80")));
  CHECK(ledger.take_ports("a", pod("hostPort: 80, hostIP: 192.0.2.1")));  // its own
  ledger.release("a");
  ledger.release("b");
  CHECK(ledger.take_ports("d", pod("hostPort: 80, hostIP: 0.0.0.0")));
}
