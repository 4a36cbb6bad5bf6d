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

  // Before the identity is made. A data directory without keys gets those of the cluster from the
  // server at --server; without that flag, it may make its own only where etcd holds no cluster.
  Task<Result<void>> prepare();
  // Before the store is opened: reads the files that the flags name. Blocking.
  Result<void> connect(const Identity& identity);
  etcd::EtcdOptions settings() const { return settings_; }
  etcd::Election& election() { return *election_; }

  // Before start(), and before anybody can ask for status(). `registry` outlives what stop() ends.
  void know(registry::Registry& registry) noexcept { registry_ = &registry; }
  // Keeps default/kubernetes leading to the servers that live, while this one leads.
  void start();
  Task<void> stop();

  // conflict when a server of that name lives.
  Task<Result<void>> admit(std::string name);
  // "quorum" and "servers" as ServerGroup::status() tells them; asks etcd.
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
