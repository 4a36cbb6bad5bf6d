// The Runtime over the CRI. cache.cpp follows the runtime's state; operations.cpp changes it.
#pragma once

#include "remote/messages.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/keyed_mutex.hpp"

namespace skiff::runtime::remote {

// Asks for the runtime's version and status. Fails if skiff cannot use it.
Task<Result<RuntimeInfo>> inspect_runtime(const Client* client);

class RemoteRuntime final : public Runtime {
 public:
  RemoteRuntime(Env env, RemoteOptions options, std::unique_ptr<sys::Cgroups> cgroups);

  Task<Result<void>> recover() override;
  Task<void> close() override;
  RuntimeInfo info() const override { return info_; }
  Result<SandboxStatus> sandbox_status(const std::string& id) const override;
  std::vector<SandboxStatus> list_sandboxes() const override;
  Result<ContainerStatus> container_status(const std::string& id) const override;
  std::vector<ContainerStatus> list_containers() const override;
  Task<std::optional<RuntimeEvent>> next_event() override;

  Task<Result<void>> limit_all_pods(Resources limits) override;
  Task<Result<std::string>> run_sandbox(SandboxConfig config) override;
  Task<Result<void>> stop_sandbox(std::string id) override;
  Task<Result<void>> remove_sandbox(std::string id) override;
  Task<Result<void>> update_sandbox_resources(std::string id, Resources resources) override;
  Task<Result<std::string>> create_container(std::string sandbox_id,
                                             ContainerConfig config) override;
  Task<Result<void>> start_container(std::string id) override;
  Task<Result<void>> stop_container(std::string id, Duration grace) override;
  Task<Result<void>> remove_container(std::string id) override;
  Task<Result<void>> update_container_resources(std::string id, Resources resources) override;
  Task<Result<ExecResult>> exec_sync(std::string id, std::vector<std::string> command,
                                     Duration timeout) override;
  Task<Result<std::unique_ptr<Stream>>> exec(std::string id, ExecRequest request) override;
  Task<Result<std::unique_ptr<Stream>>> attach(std::string id, bool with_stdin) override;
  Task<Result<int>> dial(std::string sandbox_id, std::uint16_t port) override;
  Task<Result<std::vector<ContainerUsage>>> container_stats(std::string sandbox_id,
                                                            StatsDetail detail,
                                                            LayerSizes layers) override;
  Task<std::vector<Result<Usage>>> sandbox_stats(std::vector<std::string> ids,
                                                 StatsDetail detail) override;
  Task<Result<SandboxDiskUsage>> disk_usage(std::string sandbox_id) override;

 private:
  Task<void> relist_loop();
  Task<Result<void>> refresh_info();
  Task<Result<void>> relist();
  // Only these two write statuses to the cache. They hold a lock for the ID while they ask, so an
  // older answer never replaces a newer one. An object that someone else has removed stays in the
  // cache as ended, so that the kubelet does not take its container for one that has yet to run.
  Task<Result<void>> refresh_sandbox(std::string id);
  Task<Result<void>> refresh_container(std::string id);
  Task<std::string> netns_path(std::string sandbox_id);
  Task<int> container_pid(std::string id);
  Task<void> rotate_logs();
  void emit(RuntimeEvent::Type type, const std::string& sandbox_id, std::string container_id = "");
  std::vector<std::string> containers_of(const std::string& sandbox_id) const;

  // The CRI cannot update annotations, so resources that have changed since the creation are in
  // files. They are needed only while the object runs.
  std::string resources_file(const std::string& id) const;
  Task<void> load_resources(std::string id, Resources* resources);
  Task<Result<void>> save_resources(std::string id, Resources resources);

  // For the calls that stop or remove `id`.
  Task<Result<void>> call_ignoring_not_found(const char* method, std::string id);
  Task<Result<std::string>> sandbox_image(std::string sandbox_id);
  std::string sub_path_directory(const std::string& sandbox_id, const std::string& name) const;
  Task<Result<void>> release_sub_paths(std::string sandbox_id, std::string name);
  Task<Result<CgroupDriver>> cgroup_driver();
  Result<sys::Cgroups*> cgroups_of(const SandboxConfig& config);
  // Of the cgroup tree that the pod is in.
  Task<void> update_qos_shares(SandboxConfig config);

  Env env_;
  RemoteOptions options_;
  Client client_;
  std::unique_ptr<sys::Cgroups> cgroups_, slices_;  // the latter once a pod needs it
  bool removed_slice_ = false;
  std::uint64_t all_pods_shares_ = 0;  // to write with the next QoS shares
  BlockingPool cgroup_thread_{1};      // for changes, which wait for systemd and must not overlap
  RuntimeInfo info_;
  std::map<std::string, SandboxStatus> sandboxes_;
  std::map<std::string, ContainerStatus> containers_;
  Channel<RuntimeEvent> events_;
  bool events_lost_ = false;
  KeyedMutex refreshing_;
  IsolatedCalls isolated_;
  TaskGroup tasks_;
};

}  // namespace skiff::runtime::remote
