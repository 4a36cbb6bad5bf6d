// Runs the controllers and the scheduler on the leader only: the server that commits writes or,
// with an external datastore, the winner of the leader election. They start and stop as leadership
// is gained and lost. Two servers may briefly both act as leader, but only the writes of the
// current one are committed (registry::Leadership).
#pragma once

#include <memory>
#include <string>

#include "loopback_client.hpp"
#include "skiff/controlplane/controllers/controllers.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"
#include "skiff/program/daemon/options.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/storage/etcd/etcd.hpp"

namespace skiff::server {

class Leader {
 public:
  // `registry`, `api`, `identity` (which may be renewed meanwhile) and `election` (null: follow the
  // store's leadership) outlive this.
  Leader(Env env, registry::Registry& registry, http::Handler& api,
         const daemon::ServerOptions& options, scheduler::Options scheduler,
         Feature::Controllers feature_controllers, const membership::Identity& identity,
         etcd::Election* election);
  ~Leader();

  void start();
  // Stops all components. After start(), must complete before destruction.
  Task<void> stop();

 private:
  struct Components;
  Task<void> run_terms();
  Task<void> await_leadership();
  Task<void> await_leadership_loss();
  void start_components();
  controllers::Options controller_options() const;
  Task<void> stop_components();

  Env env_;
  registry::Registry& registry_;
  http::Handler& api_;
  const daemon::ServerOptions options_;
  LoopbackClient autoscaler_api_;
  Duration autoscaler_period_;
  std::string cluster_cidr_;
  std::string cluster_dns_;
  bool run_controllers_;
  bool run_scheduler_;
  scheduler::Options scheduler_options_;
  Feature::Controllers feature_controllers_;
  bool fork_;
  bool api_only_;
  const membership::Identity& identity_;
  std::string pki_directory_;
  etcd::Election* election_;
  bool stopping_ = false;
  std::unique_ptr<Components> components_;
  TaskGroup leader_tasks_;    // tasks that run while leader
  TaskGroup election_tasks_;  // watches for leadership changes
};

}  // namespace skiff::server
