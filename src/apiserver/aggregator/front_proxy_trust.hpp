// Publishes the CAs that aggregated API servers should trust, in the ConfigMap
// kube-system/extension-apiserver-authentication ("Configure the Aggregation Layer").
#pragma once

#include "skiff/registry/registry.hpp"

namespace skiff::apiserver {

struct FrontProxyTrust {
  std::string client_ca_pem;       // signs users' certificates
  std::string front_proxy_ca_pem;  // signs the certificate that this server shows to others
};

// Returns the ConfigMap's data merged with this server's. Each server adds its own CA, and expired
// CAs are removed. Pure.
api::Value with_trust(const api::Value& data, const FrontProxyTrust& trust, WallTime now);

// Keeps the ConfigMap so, whoever changes or deletes it. Runs until cancelled; idle, it waits for
// one key of the store.
Task<void> keep_front_proxy_trusted(Env env, registry::Registry* registry, FrontProxyTrust trust);

}  // namespace skiff::apiserver
