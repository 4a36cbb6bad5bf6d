// Publishes the CAs that aggregated API servers should trust, in the ConfigMap
// kube-system/extension-apiserver-authentication ("Configure the Aggregation Layer").
#pragma once

#include "skiff/controlplane/registry/registry.hpp"

namespace skiff::apiserver {

struct FrontProxyTrust {
  std::string client_ca_pem;       // signs users' certificates
  std::string front_proxy_ca_pem;  // signs this server's front proxy certificate
};

// Returns the ConfigMap's data merged with this server's. Each server adds its own CA, and expired
// CAs are removed. Pure.
api::Value with_trust(const api::Value& data, const FrontProxyTrust& trust, WallTime now);

// Restores the ConfigMap whenever it is changed or deleted. Watches one store key until cancelled.
Task<void> sync_front_proxy_trust(Env env, registry::Registry* registry, FrontProxyTrust trust);

}  // namespace skiff::apiserver
