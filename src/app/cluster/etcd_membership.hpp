// High availability with an external etcd: how a new server obtains the cluster's keys, the member
// list, and the leader's duties.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "cluster/certificates.hpp"
#include "options/options.hpp"
#include "skiff/api/value.hpp"
#include "skiff/base/env.hpp"
#include "skiff/etcd/etcd.hpp"
#include "skiff/registry/registry.hpp"

namespace skiff::app {

class Siblings {
 public:
  Siblings(Env env, ServerOptions options);

  // Call before creating certificates. A data directory without keys gets them from --server.
  // Without that flag, new keys may be generated only if etcd holds no cluster.
  Task<Result<void>> prepare();
  // Before the store is opened: reads the files that the flags name. Blocking.
  Result<void> connect(const Identity& identity);
  etcd::EtcdOptions settings() const { return settings_; }
  etcd::Election& election() { return *election_; }

  // Call before start() and status(). `registry` must stay valid until stop() completes.
  void know(registry::Registry& registry) noexcept { registry_ = &registry; }
  // While leader, keeps the endpoints of default/kubernetes set to the live servers.
  void start();
  Task<void> stop();

  // Fails with conflict if a live server has that name.
  Task<Result<void>> admit(std::string name);
  // Returns "quorum" and "servers" like ServerGroup::status(). Queries etcd.
  Task<api::Value> status();

 private:
  Task<void> keep_endpoints();
  Task<bool> refresh_endpoints(std::vector<std::string>* written);
  api::Value describe(const etcd::Candidate& candidate) const;

  Env env_;
  ServerOptions options_;
  etcd::EtcdOptions settings_;
  std::unique_ptr<etcd::Election> election_;
  registry::Registry* registry_ = nullptr;
  TaskGroup tasks_;
};

}  // namespace skiff::app
