// High availability with an external etcd: how a new server obtains the cluster's keys, the member
// list, and the leader's duties.
#pragma once

#include <memory>
#include <string>

#include "skiff/api/value.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/program/membership/certificates.hpp"
#include "skiff/program/membership/membership.hpp"
#include "skiff/program/membership/options.hpp"
#include "skiff/storage/etcd/etcd.hpp"

namespace skiff::membership {

class EtcdMembership final : public ClusterMembership {
 public:
  EtcdMembership(Env env, daemon::NodeOptions node, Options options);

  // Call before creating certificates. A data directory without keys gets them from --server.
  // Without that flag, new keys may be generated only if etcd holds no cluster.
  Task<Result<void>> prepare() override;
  // Before the store is opened: reads the files that the flags name. Blocking.
  Result<http::Handler*> connect(const Identity& identity) override;
  Result<std::unique_ptr<store::Log>> open_log(
      std::shared_ptr<const store::Encryptor> encryptor) override;
  Result<void> set_identity(const Identity& identity) override;
  etcd::Election* election() override { return election_.get(); }

  // While leader, keeps the endpoints of default/kubernetes set to the ready servers.
  void start(TaskGroup& group, std::function<void()> removed) override;
  Task<void> leave_election() override;
  Task<void> stop() override { return leave_election(); }  // if the startup has failed before that

  // Fails with already_exists if a live server has that name.
  Task<Result<void>> admit(ServerRecord record) override;
  Task<Result<void>> remove(std::string name) override;
  Task<ClusterStatus> report() override;  // queries etcd
  bool shared() const override { return true; }

 private:
  Task<void> reconcile_endpoints();

  Env env_;
  daemon::NodeOptions node_;
  Options options_;
  std::unique_ptr<etcd::Election> election_;
  std::unique_ptr<http::Client> peers_;  // for readiness probes
  TaskGroup tasks_;
};

}  // namespace skiff::membership
