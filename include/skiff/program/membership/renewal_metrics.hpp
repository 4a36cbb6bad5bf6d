// The kubelet's metrics for certificate renewal.
#pragma once

#include "skiff/lib/base/env.hpp"

namespace skiff::membership {

// A node renews its client and serving certificates together, so a failure counts for both. An
// `amount` of 0 creates the series, so that the first failure is an increase.
inline void count_renewal_errors(const Env& env, double amount) {
  if (env.metrics == nullptr) return;
  for (const char* name : {"kubelet_certificate_manager_client_expiration_renew_errors",
                           "kubelet_server_expiration_renew_errors"}) {
    env.metrics->counter(name, "Number of failed attempts to renew the node's certificates.")
        .add(amount);
  }
}

}  // namespace skiff::membership
