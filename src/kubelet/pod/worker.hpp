// The pod worker: one coroutine that manages a pod's lifecycle on this node.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>

#include "context.hpp"
#include "pod/environment.hpp"
#include "pod/plan.hpp"
#include "pod/status.hpp"
#include "pod/sync_trigger.hpp"
#include "prober/prober.hpp"

namespace skiff::kubelet {

class PodWorker {
 public:
  PodWorker(const Context& context, ObjectPtr pod);
  ~PodWorker();

  // The newest state of the pod; null: it is gone from the API. Latest wins.
  void update(ObjectPtr pod);
  // Something it depends on changed: a container ended, a ConfigMap was updated, ...
  void request_sync();
  // Retries a deferred resize after resources were freed on the node.
  void try_resize();
  // Evicts the pod to relieve node pressure.
  void evict(std::string message, Duration grace = Duration(0));
  // The same for another reason, which is the pod's status.reason.
  void end(std::string reason, std::string message, Duration grace);
  // Stops the containers gracefully for a host shutdown and starts no more. Their exits are not
  // reported, so the pod continues after the boot as it does after a power failure.
  void suspend(Duration grace);
  // Returns true if any part of the pod is running.
  bool runs() const;
  const std::string& sandbox() const noexcept { return sandbox_id_; }

  // Takes over a sandbox, with its containers, that an earlier kubelet left. Before run().
  void adopt(const runtime::SandboxStatus& sandbox,
             const std::vector<runtime::ContainerStatus>& containers);

  // Returns when nothing of the pod is left on the node, or throws when cancelled (containers
  // stay).
  Task<void> run();

  // The newest (or with `previous` the one before) instance of a container.
  std::optional<runtime::ContainerStatus> instance(const std::string& container,
                                                   bool previous) const;
  // The instance whose log is served: the newest, or with `previous` the one in lastState.
  std::optional<runtime::ContainerStatus> logged_instance(const std::string& container,
                                                          bool previous) const;
  ObjectPtr pod() const { return pod_; }
  const Prober& prober() const noexcept { return prober_; }

 private:
  struct Instance {
    std::string id;
    int attempt = 0;
    bool replaced = false;  // superseded: the container starts over
  };
  struct StartAttempt {
    TimePoint retry_at{};  // min(): at once
    bool started = false;
  };
  struct BackOff {
    int count = 0;
    TimePoint until{};
    std::string for_id;  // the ended instance this back-off follows
  };

  bool stopping() const { return gone_ || pod_->deleting() || suspend_grace_; }
  Observed observe() const;
  bool terminal_in_api() const;
  Task<void> live();

  // Syncs the pod once. Returns the time of the next sync, unless woken earlier.
  Task<TimePoint> sync();
  // Executes the actions for a pod that keeps running. Otherwise finish() is used.
  Task<TimePoint> proceed(Actions actions);
  Task<TimePoint> finish();
  Task<void> save_terminal_state();
  Task<void> load_terminal_state();
  // Containers that outlive the runtime's records (container_history.cpp). restore_containers()
  // returns the pod with the last known statuses of its containers.
  Task<Value> restore_containers();
  Task<void> save_containers();
  Result<runtime::ContainerStatus> container_status(const std::string& id) const;
  // Runs pod admission. On rejection, returns false and sets failed_reason_.
  bool admit(const ObjectPtr& node);  // `node` is null if its labels do not matter
  void fail(std::string reason, std::string message);

  // In-place resize (resize.cpp): desired resources (spec), allocated resources and actual
  // resources (cgroups).
  void allocate();
  Task<Result<void>> apply_resources();
  Task<Result<void>> set_resources(runtime::Resources of_pod, std::vector<std::string> names);
  Task<Result<void>> check_memory_in_use(std::vector<std::string> names);
  Task<TimePoint> actuate();
  void set_resize_status(const char* type, const char* reason, const std::string& what,
                         const std::string& error);
  Task<TimePoint> start_all(std::vector<std::string> names);
  Task<void> kill(std::vector<Kill> kills);
  Task<void> restart_all();
  Task<void> adopt_sandbox();
  Task<void> restore_network(std::string netns_path);
  Task<Result<void>> guard(network::PodAddress address);
  void set_address(const network::PodAddress& address);
  Task<Result<runtime::SandboxConfig>> describe_sandbox();
  Task<Result<std::string>> runtime_handler();
  Task<Result<void>> mount_volumes();
  Task<Result<void>> create_sandbox();
  Task<Result<void>> retire_sandbox();
  Task<StartAttempt> start_container(std::string name);
  Task<std::optional<PullError>> pull_image_volumes(std::string name);
  // Reports the error in the status and as an Event, and returns it.
  Error start_failed(const std::string& name, const char* reason, const Error& error);
  Task<Result<void>> launch(std::string name, runtime::Image image);
  Task<Result<void>> create_and_start(ObjectPtr pod, runtime::ContainerConfig config);
  // Awaits the runtime's call to create or start a container. If it takes long, says so in an Event
  // and gives up once the pod is stopping.
  template <class T>
  Task<Result<T>> unless_blocked(std::string name, Task<Result<T>> call);
  Task<void> report_blocked(std::string name);
  Task<void> link_log(std::string name);
  Task<Result<std::vector<runtime::Mount>>> extra_mounts(std::string name, int attempt);
  Task<void> run_post_start(ObjectPtr pod, std::string name, std::string id);
  // exec, httpGet, tcpSocket or sleep of a lifecycle hook; `limit` zero: as long as it takes.
  Task<Result<void>> run_hook(ObjectPtr pod, std::string name, std::string id, const Value* hook,
                              Duration limit);
  Task<std::optional<PullOutcome>> pull(std::string name);
  Task<std::optional<runtime::Image>> last_image(std::string name);
  Task<void> wait_stopping();
  std::optional<TimePoint> restart_delay(const Value& container);
  void set_waiting(const std::string& name, std::string reason, std::string message);

  // Volumes are refreshed from their first set-up until clean_up() (volume_refresh.cpp).
  void start_volume_refresh();
  Task<void> stop_volume_refresh();
  Task<void> run_volume_refresh();
  Task<void> refresh_volumes();

  // Termination.
  Task<void> stop_container(std::string name, std::string id, Duration grace, bool hook);
  Task<void> stop_and_count(std::string name, std::string id, Duration grace,
                            std::shared_ptr<int> left);
  Task<void> stop_all();
  Task<void> terminate();
  // Repeats `step`, with back-off, while it throws.
  Task<void> retry(std::function<Task<void>(PodWorker*)> step);
  Task<Result<void>> prepare_devices();
  Task<bool> release_devices();
  Task<bool> clean_up();
  Duration grace_period() const;
  TimePoint deadline() const;

  void refresh_probes();
  Task<void> read_termination_messages();
  Task<void> prune_instances(std::string name);
  void publish();
  Value status(bool ended) const;
  std::map<std::string, Value> device_health() const;

  const Context& ctx_;
  Env env_;
  ObjectPtr pod_;     // with its allocated resources
  ObjectPtr wanted_;  // as the API has it
  bool admitted_ = false;
  Value given_;  // allocation by container ("": pod-level); null before the first sync
  std::map<std::string, Value> in_effect_;  // the same, as applied to the cgroups
  ResizeStatus resize_;
  bool gone_ = false;
  bool terminal_ = false;  // no container may start again; never reset
  Value final_status_;     // set once all containers of a terminal pod have stopped
  bool refresh_running_ = false;
  bool volumes_ready_ = false;
  bool cleaned_ = false;  // nothing but records is left of a pod that ended
  bool sandbox_adopted_ = false;
  std::optional<TimePoint> first_seen_;  // until the pod is running, for its start duration
  std::string sandbox_id_;
  std::uint32_t sandbox_attempt_ = 0;
  std::vector<std::string> retired_;    // dead sandboxes, kept for their container statuses
  std::string pod_ip_, second_pod_ip_;  // the second: of the other family, or ""
  int sandbox_failures_ = 0;
  std::string failed_reason_;  // external cause: DeadlineExceeded, Evicted, ...
  std::string failed_message_;
  bool disrupted_ = false;  // by the node
  Duration disrupted_grace_{};
  std::optional<Duration> suspend_grace_;                     // set by suspend()
  std::map<std::string, std::vector<Instance>> instances_;    // oldest first, by container
  std::map<std::string, runtime::ContainerStatus> restored_;  // by ID; unknown to the runtime
  std::string saved_states_;  // identifies what save_containers() wrote last
  std::map<std::string, Waiting> waiting_;
  EnvironmentBudget environments_;
  std::map<std::string, std::string> image_volumes_;  // image ids by volume
  std::map<std::string, BackOff> back_off_;
  std::map<std::string, std::string> messages_;  // termination messages by container id
  Signal changed_;
  SyncTrigger sync_trigger_;
  SyncTrigger refresh_trigger_;
  TaskGroup tasks_;
  Prober prober_;
};

}  // namespace skiff::kubelet
