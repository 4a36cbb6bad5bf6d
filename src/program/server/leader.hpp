// Runs the controllers and the scheduler on the leader only: the server that commits writes or,
// with an external datastore, the winner of the leader election. They start and stop as leadership
// is gained and lost. Two servers may briefly both act as leader, but only the writes of the
// current one are committed (registry::Leadership).
#pragma once

#include <memory>

#include "loopback_client.hpp"
#include "skiff/controlplane/controllers/controllers.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "skiff/controlplane/scheduler/scheduler.hpp"
#include "skiff/program/daemon/node_options.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/membership.hpp"
#include "skiff/storage/etcd/etcd.hpp"
#include "strand_scope.hpp"

namespace skiff::server {

class Leader {
 public:
  // `strands`, `registry`, `api`, `options`, `identity` (which may be renewed meanwhile) and
  // `election` (null: follow the store's leadership) outlive this.
  Leader(Env env, StrandPool& strands, registry::Registry& registry, http::Handler& api,
         const daemon::NodeOptions& options, scheduler::Options scheduler,
         controllers::Options controllers, const membership::Identity& identity,
         etcd::Election* election, Feature::ServerScope scope);

  void start();
  // Stops all components. After start(), must complete before destruction.
  Task<void> stop();

 private:
  Task<void> run_terms();
  Task<void> await_leadership();
  Task<void> await_leadership_loss();
  client::Client& connect(StrandScope& scope, const registry::User& user);
  void start_scheduler();
  void start_controllers(controllers::Options options);
  controllers::Options controller_options() const;
  Task<void> stop_components();

  Env env_;
  registry::Registry& registry_;
  http::Handler& api_;
  const daemon::NodeOptions& options_;
  LoopbackClient autoscaler_api_;
  scheduler::Options scheduler_options_;
  controllers::Options controller_options_;
  Feature::ServerScope scope_;
  const membership::Identity& identity_;
  etcd::Election* election_;
  std::shared_ptr<membership::LeadershipTerm> term_;  // changes only while both strands are empty
  StrandScope controllers_;
  StrandScope scheduler_;
  TaskGroup election_tasks_;  // watches for leadership changes
};

}  // namespace skiff::server
