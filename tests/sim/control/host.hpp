// What a kubelet finds on its host: the container runtime and the pod network. Both outlive the
// kubelet. Their calls take time and can fail.
//
// A container's command decides what it does:
//   (none)             runs until it is stopped
//   exit CODE SECONDS  exits with CODE after SECONDS
//   crash              exits with 1 after two seconds, unless the workloads are repaired
//   work               exits within 20 seconds; sometimes with 1, unless the workloads are repaired
// The probe or hook command `check` fails unless the workloads are repaired.
#pragma once

#include <deque>
#include <map>
#include <string>

#include "monitor.hpp"
#include "skiff/node/network/pod_network.hpp"
#include "skiff/node/runtime/runtime.hpp"
#include "timeline.hpp"

namespace skiff::sim {

// The latency and the failures of one host service.
class ServiceFaults {
 public:
  ServiceFaults(Clock& clock, std::uint64_t seed) : clock_(clock), rng_(seed) {}
  TimePoint failing_until{};
  // Takes the time of one call, and fails if that call does.
  Task<Result<void>> call();

 private:
  Clock& clock_;
  Rng rng_;
};

class SimRuntime final : public runtime::Runtime {
 public:
  SimRuntime(Env env, Monitor& monitor, ServiceFaults& faults, std::uint64_t seed);

  bool repaired = false;
  // As when a shim is killed: a sandbox and its containers end.
  void kill_a_sandbox();
  void reboot();

  Task<Result<void>> recover() override;
  Task<void> close() override { co_return; }
  runtime::RuntimeInfo info() const override;
  Task<Result<std::string>> run_sandbox(runtime::SandboxConfig config) override;
  Task<Result<void>> stop_sandbox(std::string id) override;
  Task<Result<void>> remove_sandbox(std::string id) override;
  Result<runtime::SandboxStatus> sandbox_status(const std::string& id) const override;
  std::vector<runtime::SandboxStatus> list_sandboxes() const override;
  Task<Result<std::string>> create_container(std::string sandbox,
                                             runtime::ContainerConfig config) override;
  Task<Result<void>> start_container(std::string id) override;
  Task<Result<void>> stop_container(std::string id, Duration grace) override;
  Task<Result<void>> remove_container(std::string id) override;
  Result<runtime::ContainerStatus> container_status(const std::string& id) const override;
  std::vector<runtime::ContainerStatus> list_containers() const override;
  Task<Result<runtime::ExecResult>> exec_sync(std::string id, std::vector<std::string> command,
                                              Duration timeout) override;
  Task<std::optional<runtime::RuntimeEvent>> next_event() override;

  Task<Result<void>> update_sandbox_resources(std::string, runtime::Resources) override {
    return faults_.call();
  }
  Task<Result<void>> update_container_resources(std::string, runtime::Resources) override {
    return faults_.call();
  }
  Task<Result<std::unique_ptr<runtime::Stream>>> exec(std::string, runtime::ExecRequest) override {
    return unsupported<std::unique_ptr<runtime::Stream>>();
  }
  Task<Result<std::unique_ptr<runtime::Stream>>> attach(std::string, bool) override {
    return unsupported<std::unique_ptr<runtime::Stream>>();
  }
  Task<Result<int>> dial(std::string, std::uint16_t) override { return unsupported<int>(); }
  Task<Result<runtime::SandboxDiskUsage>> disk_usage(std::string) override {
    co_return runtime::SandboxDiskUsage();
  }
  Task<Result<std::vector<runtime::ContainerUsage>>> container_stats(std::string,
                                                                     runtime::StatsDetail,
                                                                     runtime::LayerSizes) override {
    return unsupported<std::vector<runtime::ContainerUsage>>();
  }
  Task<std::vector<Result<runtime::Usage>>> sandbox_stats(std::vector<std::string> ids,
                                                          runtime::StatsDetail) override {
    const auto error = co_await unsupported<runtime::Usage>();
    co_return std::vector(ids.size(), error);
  }

 private:
  template <class T>
  static Task<Result<T>> unsupported() {
    co_return Error{Code::unavailable, "not simulated"};
  }
  Task<void> exit_after(std::string id, Duration delay, int code);
  void exit(const std::string& id, int code);
  void end_sandbox(const std::string& id);
  void emit_event(runtime::RuntimeEvent::Type type, const std::string& sandbox);
  std::string next_id();

  Env env_;
  Monitor& monitor_;
  ServiceFaults& faults_;
  Rng rng_;
  std::map<std::string, runtime::SandboxStatus> sandboxes_;
  std::set<std::string> stopping_;  // running containers that the kubelet has tried to stop
  std::map<std::string, runtime::ContainerStatus> containers_;
  std::deque<runtime::RuntimeEvent> events_;
  Signal event_added_;
  TaskGroup processes_;
};

class SimNetwork final : public network::PodNetwork {
 public:
  // Pod addresses are 10.43.`subnet`.x.
  SimNetwork(ServiceFaults& faults, std::uint32_t subnet) : faults_(faults), subnet_(subnet) {}

  // Releases the addresses of unknown sandboxes, as the real network does at startup.
  void recover(const runtime::Runtime& runtime);
  std::size_t addresses() const noexcept { return hosts_.size(); }

  bool ready() const noexcept override { return true; }
  Task<Result<void>> wait_ready() override { co_return Result<void>(); }
  std::string not_ready_reason() const override { return ""; }
  Task<Result<network::PodAddress>> attach(network::Sandbox sandbox) override;
  Task<Result<void>> detach(std::string sandbox) override;

 private:
  ServiceFaults& faults_;
  std::uint32_t subnet_;
  std::uint32_t last_host_ = 0;
  std::map<std::string, std::uint32_t> hosts_;  // by sandbox
};

}  // namespace skiff::sim
