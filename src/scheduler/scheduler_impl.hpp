// The scheduler's internal state. Events update the snapshot and wake the queue (scheduler.cpp);
// pods are placed (placing.cpp) and bound (binding.cpp).
#pragma once

#include "cycle.hpp"
#include "devices/devices.hpp"
#include "extender.hpp"
#include "preemption.hpp"
#include "queue.hpp"
#include "skiff/client/reconcile.hpp"
#include "status_writes.hpp"
#include "storage.hpp"

namespace skiff::scheduler {

// An instantiated profile.
struct Lane {
  std::string name;  // of the scheduler that its pods ask for
  Framework framework;
  std::unique_ptr<client::EventRecorder> events;
  std::unique_ptr<Templates> templates = {};
};

class Scheduler::Impl {
 public:
  Impl(Env env, client::Client& client, client::InformerFactory& informers, Options options);

  void start(TaskGroup& group);
  Result<Explanation> explain(const api::NamespacedName& key);

 private:
  // What a write of a batch is about.
  struct Attempt {
    enum class What : std::uint8_t { binding, refusal, preemption, note };
    What what = What::note;
    PodInfoPtr pod;    // for preemption, the victim
    std::string node;  // binding
    Changes helped_by = change::any;
  };
  struct Batch {
    std::vector<client::Write> writes;
    std::vector<Attempt> made;
    void add(client::Write write, Attempt attempt) {
      writes.push_back(std::move(write));
      made.push_back(std::move(attempt));
    }
  };

  // scheduler.cpp
  void add_handlers();
  metrics::Counter& attempts(std::string result);
  void on_node(const api::ObjectPtr& old, const api::ObjectPtr& now);
  void on_namespace(const api::ObjectPtr& old, const api::ObjectPtr& now);
  void on_claim(const std::string& ns, const std::string& claim);
  void on_device_claim(const api::ObjectPtr& old, const api::ObjectPtr& now);
  void on_pod(const api::ObjectPtr& old, const api::ObjectPtr& now);
  void on_pending(const api::ObjectPtr& old, PodInfoPtr pod);
  Lane* lane_of(const std::string& scheduler_name);
  Task<void> run();

  // placing.cpp
  bool asks_extenders(const PodInfo& pod) const;
  Task<Result<Placement>> place_asking(Lane* lane, PodInfoPtr pod);
  Task<Result<Placement>> ask_about_victims(Lane* lane, PodInfoPtr pod, Placement none);
  void decide(Lane& lane, const PodInfoPtr& pod, Placement placement, Batch& batch);
  bool tell_claims(const PodInfoPtr& pod, const std::string& node, Batch& batch);
  std::string preempt(Lane& lane, const PodInfoPtr& pod, const Placement& placement,
                      std::string& message, Batch& batch);
  bool waits_for_victims(const PodInfo& pod) const;

  // binding.cpp
  Task<void> write(Batch batch);
  bool binds_alone(const Lane& lane, const PodInfo& pod) const;
  Task<void> bind_alone(Lane* lane, PodInfoPtr pod, std::string node);
  Task<Result<void>> bind_by_somebody(std::vector<BindPlugin*> binders, PodInfoPtr pod,
                                      std::string node);
  void settle(const Attempt& attempt, const Result<api::ObjectPtr>& result);
  void settle_binding(const PodInfoPtr& pod, const std::string& node, const Result<void>& result);

  Env env_;
  client::Client& client_;
  Options options_;
  client::InformerFactory& informers_;
  client::Informer& nodes_;
  client::Informer& pods_;
  Storage storage_;
  Devices devices_;
  std::vector<std::unique_ptr<Lane>> lanes_;
  std::vector<std::unique_ptr<Extender>> extenders_;
  Snapshot snapshot_;
  Budgets budgets_;
  Queue queue_;
  TaskGroup* tasks_ = nullptr;
  metrics::Histogram& latency_;
  metrics::Gauge& pending_;
  metrics::Counter& scheduled_;
  metrics::Counter& unschedulable_;
  metrics::Counter& failed_;
};

}  // namespace skiff::scheduler
