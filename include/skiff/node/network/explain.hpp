// Explains how NetworkPolicies affect one connection. Pure functions.
#pragma once

#include <functional>
#include <span>
#include <string>

#include "skiff/api/views/networking.hpp"

namespace skiff::network {

struct Connection {
  api::Ptr<api::corev1::Pod> from, to;  // null for an endpoint outside the cluster
  std::uint16_t port = 0;               // destination port on the pod
  std::uint8_t protocol = 6;
  bool from_anyone = false;  // instead of `from`: it is allowed if any client is
};

using NamespaceLabels = std::function<api::MapView<std::string>(const std::string& ns)>;

// Returns a message that names the NetworkPolicy blocking the connection, or "" if it is allowed.
std::string denial_reason(const Connection& connection,
                          std::span<const api::Ptr<api::networkingv1::NetworkPolicy>> policies,
                          const NamespaceLabels& labels_of);

// Whether NetworkPolicies keep `pod` from cluster DNS at `address`: a message as above, or "".
std::string dns_denial_reason(const api::Ptr<api::corev1::Pod>& pod, const std::string& address,
                              std::span<const api::Ptr<api::networkingv1::NetworkPolicy>> policies,
                              const NamespaceLabels& labels_of);

// The same for `connection` if it comes from the Ingress proxy of `node`, which may be absent.
std::string proxy_denial_reason(
    Connection connection, api::corev1::Node node,
    std::span<const api::Ptr<api::networkingv1::NetworkPolicy>> policies,
    const NamespaceLabels& labels_of);

}  // namespace skiff::network
