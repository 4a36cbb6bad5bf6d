#include "ingress_backends.hpp"

#include <fmt/format.h>

#include <map>

#include "skiff/api/helpers/views.hpp"
#include "skiff/features/ingress/views/gateway.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::diagnostics {
namespace {

bool has_backend_port(api::corev1::Service service, const ServiceBackend& backend) {
  if (service.spec().type() == api::corev1::ServiceType::kExternalName) return true;
  return std::ranges::any_of(service.spec().ports(),
                             [&](auto port) { return backend.matches(port); });
}

}  // namespace

std::vector<ServiceBackend> service_backends(api::networkingv1::Ingress ingress) {
  std::vector<ServiceBackend> out;
  const auto add = [&](api::networkingv1::IngressBackend backend) {
    if (!backend.has_service()) return;
    const auto service = backend.service();
    out.push_back({{ingress.ns(), service.name()}, service.port().name(), service.port().number()});
  };
  add(ingress.spec().default_backend());
  for (const auto rule : ingress.spec().rules()) {
    for (const auto path : rule.http().paths()) add(path.backend());
  }
  return out;
}

std::vector<ServiceBackend> route_backends(const api::Value& route) {
  std::vector<ServiceBackend> out;
  // The kinds of routes differ only in their matches.
  for (const auto rule : api::gatewayv1::HTTPRoute(route).spec().rules()) {
    for (const auto ref : rule.backend_refs()) {
      if (ref.kind() != "Service") continue;
      const std::string ns =
          ref.namespace_().empty() ? api::ObjectView(route).ns() : ref.namespace_();
      out.push_back({{ns, ref.name()}, "", ref.port()});
    }
  }
  return out;
}

std::uint16_t pod_port_of(api::corev1::ServicePort port, api::corev1::Pod pod) {
  const api::Value& target = port.target_port();
  if (!target.is_string()) return static_cast<std::uint16_t>(target.as_int(port.port()));
  for (const auto containers : api::container_lists(pod.spec())) {
    for (const auto container : containers) {
      for (const auto named : container.ports()) {
        if (named.name() == target.as_string())
          return static_cast<std::uint16_t>(named.container_port());
      }
    }
  }
  return 0;
}

std::vector<WorkloadProblem> broken_ingress_backends(const Workloads& workloads) {
  std::vector<WorkloadProblem> out;
  if (workloads.services.is_null()) return out;
  std::map<api::NamespacedName, api::corev1::Service> services;
  for (const auto service : api::corev1::ServiceList(workloads.services).items()) {
    services.emplace(service.key(), service);
  }
  for (const auto ingress : api::networkingv1::IngressList(workloads.ingresses).items()) {
    for (const ServiceBackend& backend : service_backends(ingress)) {
      const auto found = services.find(backend.service);
      const bool exists = found != services.end();
      if (exists && has_backend_port(found->second, backend)) continue;
      const std::string port_text =
          backend.port_name.empty() ? fmt::to_string(backend.port_number) : backend.port_name;
      const std::string what =
          fmt::format("ingress {} leads to the Service {}, which {}", ingress.key().to_string(),
                      backend.service.name, exists ? "has no port " + port_text : "does not exist");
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
