// The registry, the API server and skiff's own endpoints, on a server's port.
#pragma once

#include "datastore.hpp"
#include "provided_certificates.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/program/cmdutil/cluster_status.hpp"
#include "skiff/program/daemon/node_options.hpp"
#include "skiff/program/daemon/supervision.hpp"
#include "skiff/program/server/cluster_api.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::server {

// Valid until the ExitStack is unwound.
struct ServedApi {
  Feature::ServerContext context;
  apiserver::ApiServer& server;
  ClusterApi& cluster;
  ProvidedCertificates& certificates;
  TaskGroup& tasks;  // which end after the last request
};

// All that is referred to outlives the unwinding of `exits`.
struct ApiInputs {
  const ServerOptions& options;
  apiserver::Access& access;
  Feature::ServerScope scope;
  daemon::Supervision& supervision;
  Datastore& datastore;  // open
  daemon::ExitStack& exits;
  // Appends the problems of this server's node.
  std::function<Task<void>(cmdutil::StatusWarnings* warnings)> append_node_warnings;
};

// The URL in the tokens of ServiceAccounts.
std::string service_account_issuer_of(const ServerOptions& options);

// The API server does not report ready yet.
Task<Result<ServedApi>> serve_api(ApiInputs in);

// The settings that follow from the node's options and the features.
registry::Options registry_options_of(const daemon::NodeOptions& options);

}  // namespace skiff::server
