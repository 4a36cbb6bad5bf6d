// Informers for Gateway API objects, used by the nodes that serve them and by the controller that
// writes their status. Use only on the event loop.
#pragma once

#include <vector>

#include "config/gateway.hpp"
#include "skiff/client/informer.hpp"

namespace skiff::ingress {

// A kind of the Gateway API, by its plural.
client::Ref gateway_kind(const char* plural, const char* version = "v1");

// Returns the objects oldest first, because the older object wins a conflict.
std::vector<api::ObjectPtr> oldest_first(const client::Informer& informer);

struct GatewayInformers {
  client::Informer& classes;
  client::Informer& gateways;
  client::Informer& routes;
  client::Informer& grpc_routes;  // never syncs if older CRDs from another source are installed
  client::Informer& grants;
  client::Informer& namespaces;
  client::Informer& services;

  // Gets the Gateway API informers from `own`, which may start later than the other informers, and
  // `grpc_routes` from `optional`, which nothing may wait for.
  static GatewayInformers get(client::InformerFactory& own, client::InformerFactory& optional,
                              client::Informer& namespaces, client::Informer& services);
  // Returns the current cache contents, valid as long as the informers. Treats all certificates as
  // valid.
  GatewayInputs world() const;
};

}  // namespace skiff::ingress
