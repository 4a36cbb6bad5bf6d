// Explains how NetworkPolicies affect one connection. Pure functions.
#pragma once

#include <functional>
#include <span>
#include <string>

#include "skiff/api/object.hpp"

namespace skiff::network {

struct Connection {
  const api::Object* from = nullptr;  // pods; null for an endpoint outside the cluster
  const api::Object* to = nullptr;
  std::uint16_t port = 0;  // destination port on the pod
  std::uint8_t protocol = 6;
};

using NamespaceLabels = std::function<const api::Value&(const std::string& ns)>;

// Returns a message that names the NetworkPolicy blocking the connection, or "" if it is allowed.
std::string denial_reason(const Connection& connection, std::span<const api::ObjectPtr> policies,
                          const NamespaceLabels& labels_of);

}  // namespace skiff::network
