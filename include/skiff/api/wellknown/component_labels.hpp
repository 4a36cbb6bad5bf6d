// The labels by which NetworkPolicies select cluster DNS and the Ingress proxy in kube-system. They
// include those of k3s.
#pragma once

#include "skiff/api/value.hpp"

namespace skiff::wellknown {

inline api::Value dns_labels() { return api::Value::object({{"k8s-app", "kube-dns"}}); }

inline api::Value ingress_labels() {
  return api::Value::object({{"app.kubernetes.io/name", "traefik"}, {"app", "skiff-ingress"}});
}

}  // namespace skiff::wellknown
