// The Runtime implementation: tracks sandboxes and containers and orders operations on the event
// loop. Blocking work is in files.hpp; the shims manage processes.
#pragma once

#include <map>
#include <memory>
#include <set>

#include "cri/files.hpp"
#include "cri/shim_client.hpp"
#include "skiff/lib/base/activity.hpp"
#include "skiff/lib/base/contain.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/linux/cgroup.hpp"
#include "skiff/node/runtime/executor.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime {

struct SandboxRecord {
  SandboxRecord(skiff::Executor executor) : mutex(executor) {}
  SandboxStatus status;
  int pause_pid = 0;
  std::shared_ptr<ShimClient> shim;
  Mutex mutex;
  bool stopping = false;
  bool released = false;  // nothing of it is left outside its directory
};
using SandboxPtr = std::shared_ptr<SandboxRecord>;

struct ContainerRecord {
  ContainerRecord(skiff::Executor executor) : mutex(executor), changed(executor) {}
  ContainerStatus status;
  std::optional<LaunchPlan> plan;  // until it is started
  bool overlay = true;
  std::uint64_t state_bytes = 0;  // see check_state_space()
  StateAccount::Charge state_charge;
  Mutex mutex;
  Signal changed;
};
using ContainerPtr = std::shared_ptr<ContainerRecord>;

class RuntimeImpl final : public Runtime {
 public:
  RuntimeImpl(Env env, RuntimeOptions options, std::unique_ptr<sys::Cgroups> cgroups);

  Task<Result<void>> recover() override;
  Task<void> resync() override;
  Task<void> close() override;
  RuntimeInfo info() const override;

  Task<Result<void>> limit_all_pods(Resources limits) override;
  std::string cgroup_path(const SandboxConfig& pod) const override;
  Task<Result<std::string>> run_sandbox(SandboxConfig config) override;
  Task<Result<void>> stop_sandbox(std::string id) override;
  Task<Result<void>> remove_sandbox(std::string id) override;
  Result<SandboxStatus> sandbox_status(const std::string& id) const override;
  std::vector<SandboxStatus> list_sandboxes() const override;
  Task<Result<void>> update_sandbox_resources(std::string id, Resources resources) override;

  Task<Result<std::string>> create_container(std::string sandbox_id,
                                             ContainerConfig config) override;
  Task<Result<void>> start_container(std::string id) override;
  Task<Result<void>> stop_container(std::string id, Duration grace) override;
  Task<Result<void>> remove_container(std::string id) override;
  Result<ContainerStatus> container_status(const std::string& id) const override;
  std::vector<ContainerStatus> list_containers() const override;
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
  Task<std::optional<RuntimeEvent>> next_event() override;

 private:
  // Runs `task` to completion even if the caller is cancelled, so that kernel state and records
  // stay consistent.
  template <class T>
  Task<Result<T>> uninterrupted(std::string name, Task<Result<T>> task);
  template <class T>
  struct Outcome {
    explicit Outcome(skiff::Executor executor) : done(std::move(executor)) {}
    std::optional<Result<T>> result;
    Signal done;
  };
  template <class T>
  static Task<void> store_outcome(Env env, std::shared_ptr<Outcome<T>> outcome,
                                  Task<Result<T>> task);

  Task<Result<std::string>> do_run_sandbox(SandboxConfig config);
  Task<Result<void>> do_stop_sandbox(SandboxPtr sandbox);
  Task<Result<void>> do_remove_sandbox(std::string id);
  Task<Result<std::string>> do_create_container(std::string sandbox_id, ContainerConfig config,
                                                HostPaths paths);
  Task<Result<void>> do_start_container(std::string id);
  Task<Result<void>> do_remove_container(std::string id);
  // Runs cleanup that may wait for processes that cannot be killed. Shortly after close(), fails
  // with canceled and leaves the rest to the next recover(). So `work` must own what it uses.
  Task<Result<void>> clean_up(std::string key, std::function<Result<void>()> work);
  Task<void> wait_closed();
  Task<void> update_qos_shares();
  Task<void> stop_shim(SandboxPtr sandbox);
  Task<Result<void>> connect(SandboxPtr sandbox, std::string directory);
  Task<Result<void>> send_stop_signal(ContainerPtr container, Duration grace);
  Task<Result<void>> wait_exited(ContainerPtr container);
  Task<Result<void>> save_config(std::string path, api::Value config);

  Task<Result<void>> list_running(SandboxPtr sandbox, std::set<std::string>* running);
  Task<void> adopt(SandboxPtr sandbox, TimePoint deadline);
  Task<Result<void>> resync_sandbox(SandboxPtr sandbox);
  Task<void> sweep();
  Task<void> remove_incomplete(std::string id);
  // Marks the container as exited, from its shim's records on disk, unless it never started.
  void load_exit_status(SandboxPtr sandbox, const std::string& id);
  // These two record a container's state from a shim's event or list entry.
  void record_exit(const SandboxPtr& sandbox, const protocol::Message& m);
  void record_running(const protocol::Message& m);
  // Emits the event for an exit, and kills the container's remaining processes.
  void finish_exit(const SandboxPtr& sandbox, const ContainerPtr& container);
  void shim_lost(const SandboxPtr& sandbox);
  Task<void> create_hooks(ContainerContext context, UniqueFd socket);
  Task<void> poststop_hooks(ContainerPtr container);
  void set_exited(const ContainerPtr& container, const ExitRecord& record);
  Task<void> kill_remaining(SandboxPtr sandbox, std::string container_id);

  // A process that start_exec() has started in a container.
  struct ExecProcess {
    std::shared_ptr<ShimClient> shim;
    std::string exec_id;
    std::shared_ptr<ShimClient::ExecExit> exit_status;
    UniqueFd terminal;
  };
  // `flags` are protocol::Flags.
  Task<Result<ExecProcess>> start_exec(ContainerPtr container, std::vector<std::string> command,
                                       std::uint64_t flags, std::vector<UniqueFd> stdio);

  Result<SandboxPtr> find_sandbox(const std::string& id) const;
  Result<ContainerPtr> find_container(const std::string& id) const;
  ContainerContext container_context(const SandboxRecord& sandbox, const ContainerRecord& c) const;
  std::vector<std::string> containers_of(const std::string& sandbox_id) const;
  std::string new_id();
  // Returns the first host ID of an unused range, and reserves it while the sandbox is created.
  std::int64_t allocate_id_range();
  void emit_event(RuntimeEvent::Type type, const SandboxRecord& sandbox,
                  std::string container_id = "");

  Env env_;
  RuntimeOptions options_;
  Layout layout_;
  std::shared_ptr<sys::Cgroups> cgroups_;
  bool overlay_ = true;
  bool recovered_ = false;
  std::map<std::string, SandboxPtr> sandboxes_;
  std::set<std::int64_t> id_ranges_;  // reserved by sandboxes under creation
  std::map<std::string, ContainerPtr> containers_;
  Channel<RuntimeEvent> events_;
  bool events_lost_ = false;
  Mutex qos_mutex_;
  std::uint64_t all_pods_shares_ = 0;              // to write with the next QoS shares
  std::optional<std::uint64_t> burstable_shares_;  // as last written
  // For work that touches volumes, waits for processes to exit, or walks what a container wrote.
  IsolatedCalls isolated_{env_};
  Signal closed_{env_.executor};
  TaskGroup tasks_;
};

template <class T>
Task<void> RuntimeImpl::store_outcome(Env env, std::shared_ptr<Outcome<T>> outcome,
                                      Task<Result<T>> task) {
  try {
    outcome->result = co_await std::move(task);
  } catch (...) {
    outcome->result = contain_exception(env, "runtime", "operation");
  }
  outcome->done.notify_all();
}

template <class T>
Task<Result<T>> RuntimeImpl::uninterrupted(std::string name, Task<Result<T>> task) {
  auto outcome = std::make_shared<Outcome<T>>(env_.executor);
  tasks_.spawn(std::move(name), store_outcome<T>(env_, outcome, std::move(task)));
  while (!outcome->result) co_await outcome->done.wait();
  co_return std::move(*outcome->result);
}

}  // namespace skiff::runtime
