#include "ingress_backends.hpp"

#include <fmt/format.h>

#include <map>

#include "skiff/api/views/core.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::diagnostics {
namespace {

using api::networkingv1::IngressServiceBackend;

bool has_backend_port(api::corev1::Service service, IngressServiceBackend backend) {
  if (service.spec().type() == api::corev1::ServiceType::kExternalName) return true;
  const auto wanted = backend.port();
  return std::ranges::any_of(service.spec().ports(), [&](api::corev1::ServicePort port) {
    return wanted.name().empty() ? port.port() == wanted.number() : port.name() == wanted.name();
  });
}

}  // namespace

std::vector<IngressServiceBackend> service_backends(api::networkingv1::Ingress ingress) {
  std::vector<IngressServiceBackend> out;
  const auto add = [&](api::networkingv1::IngressBackend backend) {
    if (backend.has_service()) out.push_back(backend.service());
  };
  add(ingress.spec().default_backend());
  for (const auto rule : ingress.spec().rules()) {
    for (const auto path : rule.http().paths()) add(path.backend());
  }
  return out;
}

std::vector<WorkloadProblem> broken_ingress_backends(const Workloads& workloads) {
  std::vector<WorkloadProblem> out;
  if (workloads.services.is_null()) return out;
  std::map<api::NamespacedName, api::corev1::Service> services;
  for (const auto service : api::corev1::ServiceList(workloads.services).items()) {
    services.emplace(service.key(), service);
  }
  for (const auto ingress : api::networkingv1::IngressList(workloads.ingresses).items()) {
    for (const IngressServiceBackend backend : service_backends(ingress)) {
      const auto found = services.find({ingress.ns(), backend.name()});
      const bool exists = found != services.end();
      if (exists && has_backend_port(found->second, backend)) continue;
      const auto port = backend.port();
      const std::string port_text =
          port.name().empty() ? fmt::to_string(port.number()) : port.name();
      const std::string what =
          fmt::format("ingress {} leads to the Service {}, which {}", ingress.key().to_string(),
                      backend.name(), exists ? "has no port " + port_text : "does not exist");
      const std::string advice =
          "correct the backend or the Service; skiff kubectl get services -n " +
          cmdutil::shell_word(ingress.ns());
      out.push_back({"networking.k8s.io", "ingresses", ingress.ns(), ingress.name(),
                     exists ? "PortNotFound" : "ServiceNotFound", cmdutil::one_line(what),
                     cmdutil::one_line(advice)});
      break;
    }
  }
  return out;
}

}  // namespace skiff::diagnostics
