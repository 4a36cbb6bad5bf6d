// The scheduler's internal state. Events update the snapshot and the queue (scheduler.cpp); pods
// are assigned a node (schedule_one.cpp) and bound (binding.cpp).
#pragma once

#include "cycle.hpp"
#include "devices/devices.hpp"
#include "extender.hpp"
#include "plugins/storage.hpp"
#include "preemption.hpp"
#include "queue.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "status_writes.hpp"

namespace skiff::scheduler {

inline constexpr const char* kVolumeBindingStep = "running PreBind plugin \"VolumeBinding\"";

// An instantiated profile.
struct ProfileState {
  std::string name;  // the schedulerName of its pods
  Framework framework;
  std::unique_ptr<client::EventRecorder> events;
  std::unique_ptr<CycleCache> cycles = {};
};

class Scheduler::Impl {
 public:
  Impl(Env env, client::Client& client, client::InformerFactory& informers, Options options);

  void start(TaskGroup& group);
  Result<Explanation> explain(const api::NamespacedName& key);

 private:
  // Why a write is in a batch, which determines what is done with its result.
  struct WritePurpose {
    enum class Action : std::uint8_t { binding, reservation, rejection, preemption, none };
    Action action = Action::none;
    PodInfoPtr pod;                               // for a preemption, the victim
    std::string target;                           // a binding's node, or the UID that is reserved
    ClusterEvents retry_on = cluster_event::all;  // for a rejection
  };
  struct Batch {
    std::vector<client::Write> writes;
    std::vector<WritePurpose> purposes;
    void add(client::Write write, WritePurpose purpose) {
      writes.push_back(std::move(write));
      purposes.push_back(std::move(purpose));
    }
  };

  // scheduler.cpp
  void add_handlers();
  // The metrics of the scheduling attempts with one result.
  struct AttemptMetrics {
    metrics::Counter& count;
    metrics::Histogram& duration;
  };
  AttemptMetrics make_attempt_metrics(const std::string& result);
  // Call before the pod leaves the queue or is requeued.
  void count_failure(AttemptMetrics& result, const std::string& uid);
  void observe_scheduled(const std::string& uid);
  void on_node(const Ptr<corev1::Node>& old, const Ptr<corev1::Node>& now);
  void on_namespace(const Ptr<corev1::Namespace>& old, const Ptr<corev1::Namespace>& now);
  void on_pvc(const std::string& ns, const std::string& claim);
  void on_resource_claim(const Ptr<resourcev1::ResourceClaim>& old,
                         const Ptr<resourcev1::ResourceClaim>& now);
  void on_devices_changed();
  void on_pod(const Ptr<corev1::Pod>& old, const Ptr<corev1::Pod>& now);
  // A recent pod that probably has the same template. May be null.
  PodInfoPtr& last_sibling_of(corev1::Pod pod);
  void on_pending(const Ptr<corev1::Pod>& old, PodInfoPtr pod);
  ProfileState* profile_state_of(const std::string& scheduler_name);
  Task<void> run();

  // schedule_one.cpp
  bool uses_extenders(const PodInfo& pod) const;
  Task<Result<ScheduleResult>> schedule_suspending(ProfileState* profile, PodInfoPtr pod);
  Task<Result<void>> search_devices(ProfileState* profile, PodInfoPtr pod,
                                    std::uint64_t tie_breaker);
  ScheduleResult schedule_pod(ProfileState& profile, const PodInfoPtr& pod,
                              std::uint64_t tie_breaker);
  Task<Result<ScheduleResult>> schedule_with_extenders(ProfileState* profile, PodInfoPtr pod,
                                                       std::uint64_t tie_breaker);
  Task<Result<ScheduleResult>> preempt_with_extenders(ProfileState* profile, PodInfoPtr pod,
                                                      ScheduleResult result);
  void handle_result(ProfileState& profile, const PodInfoPtr& pod, ScheduleResult result,
                     Batch& batch);
  bool defer_until_volumes_bound(const PodInfoPtr& pod, const NodeInfo& node, Batch& batch);
  std::string preempt(ProfileState& profile, const PodInfoPtr& pod, const ScheduleResult& result,
                      std::string& message, Batch& batch);
  bool waits_for_victims(const PodInfo& pod, const ScheduleResult& result) const;

  // binding.cpp
  Task<void> write(Batch batch);
  bool binds_individually(const ProfileState& profile, const PodInfo& pod) const;
  Task<void> bind_individually(ProfileState* profile, PodInfoPtr pod, std::string node);
  Task<Result<void>> run_bind_plugins(std::vector<BindingCyclePlugin*> binding_plugins,
                                      PodInfoPtr pod, std::string node);
  // These add their writes to `batch`.
  void handle_write_result(const WritePurpose& purpose, const Result<api::ObjectPtr>& result,
                           Batch& batch);
  void announce_node(const PodInfo& pod, const std::string& node, Batch& batch) const;
  // The pod waits for one of `retry_on`.
  void reject(const PodInfoPtr& pod, const NotScheduled& why, ClusterEvents retry_on, Batch& batch);
  // The pod waits for its backoff only.
  void fail(const PodInfo& pod, const Error& error, Batch& batch);
  void finish_binding(const PodInfo& pod, const std::string& node);
  // Gives an assumed pod's resources to the other pods.
  void release_node(const std::string& uid);

  Env env_;
  client::Client& client_;
  Options options_;
  client::InformerFactory& informers_;
  client::TypedInformer<corev1::Node> nodes_;
  client::TypedInformer<corev1::Pod> pods_;
  Storage storage_;
  Devices devices_;
  std::vector<std::unique_ptr<ProfileState>> profile_states_;
  std::vector<std::unique_ptr<Extender>> extenders_;
  Snapshot snapshot_;
  std::array<PodInfoPtr, 256> last_siblings_;  // by the hash of a generateName
  DisruptionBudgets budgets_;
  SchedulingQueue queue_;
  TaskGroup* tasks_ = nullptr;
  metrics::Histogram& algorithm_duration_;
  metrics::Gauge& pending_;
  metrics::Histogram& time_to_schedule_;
  AttemptMetrics scheduled_;
  AttemptMetrics unschedulable_;
  AttemptMetrics failed_;
};

}  // namespace skiff::scheduler
