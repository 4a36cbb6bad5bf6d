// The labels by which NetworkPolicies select cluster DNS and the Ingress proxy in kube-system. They
// include those of k3s.
#pragma once

#include "skiff/api/helpers/views.hpp"

namespace skiff::wellknown {

inline api::Value dns_labels() { return api::Value::object({{"k8s-app", "kube-dns"}}); }

// Label of an EndpointSlice whose endpoint is the address of cluster DNS, which every skiff node
// holds.
inline constexpr const char* kOnEveryNode = "skiff.io/on-every-node";
inline bool is_on_every_node(api::ObjectView slice) {
  return slice.ns() == "kube-system" && slice.labels().contains(kOnEveryNode);
}

inline api::Value ingress_labels() {
  return api::Value::object({{"app.kubernetes.io/name", "traefik"}, {"app", "skiff-ingress"}});
}

}  // namespace skiff::wellknown
