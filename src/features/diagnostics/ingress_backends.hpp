// The part of the diagnosis that compares Ingresses and routes with Services. Pure.
#pragma once

#include "skiff/api/views/core.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/features/diagnostics/workloads.hpp"

namespace skiff::diagnostics {

inline constexpr const char* kGatewayGroup = "gateway.networking.k8s.io";
// The reason of a problem that repeats a condition of a Gateway or a route.
inline constexpr const char* kNotServed = "NotServed";

// A port of a Service, by name or else by number.
struct ServiceBackend {
  api::NamespacedName service;
  std::string port_name;
  std::int64_t port_number = 0;

  bool matches(api::corev1::ServicePort port) const {
    return port_name.empty() ? port.port() == port_number : port.name() == port_name;
  }
};

// An Ingress, or a route of the Gateway API.
struct EntryPoint {
  const api::Value* object = nullptr;
  std::string group;
  std::string resource;
  std::string kind;  // in lower case
  std::vector<ServiceBackend> backends;

  // `text` follows the object's name.
  WorkloadProblem problem(std::string reason, const std::string& text,
                          const std::string& advice) const;
  // `text` completes "leads to the Service NAME, which".
  WorkloadProblem problem_behind(const api::NamespacedName& service, std::string reason,
                                 const std::string& text, const std::string& advice) const;
};

std::vector<EntryPoint> entry_points(const Workloads& workloads SKIFF_LIFETIMEBOUND);

// The port of `pod` that `port` leads to; 0 if it has none of that name.
std::uint16_t pod_port_of(api::corev1::ServicePort port, api::corev1::Pod pod);

// One problem for each Gateway or route that is not served, and for each Ingress or route that
// leads to a missing Service, a missing port or a port without endpoints.
std::vector<WorkloadProblem> broken_entry_points(const Workloads& workloads);

}  // namespace skiff::diagnostics
