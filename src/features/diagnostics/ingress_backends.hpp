// The part of the diagnosis that compares Ingresses with Services. Pure.
#pragma once

#include "skiff/api/views/networking.hpp"
#include "skiff/features/diagnostics/workloads.hpp"

namespace skiff::diagnostics {

// The Services that the default backend and the rules name. Points into `ingress`.
std::vector<api::networkingv1::IngressServiceBackend> service_backends(
    api::networkingv1::Ingress ingress);

// One problem for each Ingress that names a Service or a port that does not exist.
std::vector<WorkloadProblem> broken_ingress_backends(const Workloads& workloads);

}  // namespace skiff::diagnostics
