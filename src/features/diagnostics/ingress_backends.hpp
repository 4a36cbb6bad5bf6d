// The part of the diagnosis that compares Ingresses with Services. Pure.
#pragma once

#include "skiff/api/views/core.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/features/diagnostics/workloads.hpp"

namespace skiff::diagnostics {

// A port of a Service, by name or else by number.
struct ServiceBackend {
  api::NamespacedName service;
  std::string port_name;
  std::int64_t port_number = 0;

  bool matches(api::corev1::ServicePort port) const {
    return port_name.empty() ? port.port() == port_number : port.name() == port_name;
  }
};

// Those that an Ingress or a route of the Gateway API names.
std::vector<ServiceBackend> service_backends(api::networkingv1::Ingress ingress);
std::vector<ServiceBackend> route_backends(const api::Value& route);

// The port of `pod` that `port` leads to; 0 if it has none of that name.
std::uint16_t pod_port_of(api::corev1::ServicePort port, api::corev1::Pod pod);

// One problem for each Ingress that names a Service or a port that does not exist.
std::vector<WorkloadProblem> broken_ingress_backends(const Workloads& workloads);

}  // namespace skiff::diagnostics
