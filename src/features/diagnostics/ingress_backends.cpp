#include "ingress_backends.hpp"

#include <fmt/format.h>

#include <map>
#include <set>

#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/features/ingress/views/gateway.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::diagnostics {
namespace {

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
      if (ref.kind() != "Service" || (ref.has_weight() && ref.weight() == 0)) continue;
      const std::string ns =
          ref.namespace_().empty() ? api::ObjectView(route).ns() : ref.namespace_();
      out.push_back({{ns, ref.name()}, "", ref.port()});
    }
  }
  return out;
}

EntryPoint gateway_api_object(const api::Value& object) {
  const std::string kind = lower(object["kind"].as_string());
  return {&object, kGatewayGroup, kind + "s", kind, route_backends(object)};
}

std::string why_advice(const std::string& kind, const api::NamespacedName& key) {
  return fmt::format("skiff why -n {} {}", cmdutil::shell_word(key.ns),
                     cmdutil::shell_word(kind + "/" + key.name));
}

// Completes "is not served: ", or is empty.
std::string unmet_condition(api::ListView<api::metav1::Condition> conditions) {
  for (const auto condition : conditions) {
    const auto& type = condition.type();
    const bool needed = type == "Accepted" || type == "Programmed" || type == "ResolvedRefs";
    if (!needed || condition.status() == "True") continue;
    return condition.message().empty() ? condition.reason() : condition.message();
  }
  return "";
}

std::optional<WorkloadProblem> check_conditions_of(const EntryPoint& entry) {
  const std::string advice = why_advice(entry.kind, api::ObjectView(*entry.object).key());
  const api::gatewayv1::Gateway gateway(*entry.object);
  const auto parents = api::gatewayv1::HTTPRoute(*entry.object).status().parents();
  if (entry.resource != "gateways" && parents.empty()) {
    return entry.problem("NoGateway", "is not served: no Gateway has accepted it",
                         "set spec.parentRefs to one of: skiff kubectl get gateways -A");
  }
  std::string cause = unmet_condition(gateway.status().conditions());
  for (const auto listener : gateway.status().listeners()) {
    if (cause.empty()) cause = unmet_condition(listener.conditions());
  }
  for (const auto parent : parents) {
    if (cause.empty()) cause = unmet_condition(parent.conditions());
  }
  if (cause.empty()) return {};
  return entry.problem(kNotServed, "is not fully served: " + cause, advice);
}

// The Services, and which of their ports have an endpoint that the proxy would use.
class ServiceIndex {
 public:
  explicit ServiceIndex(const Workloads& workloads)
      : has_services_(!workloads.services.is_null()),
        has_endpoints_(!workloads.endpoint_slices.is_null()) {
    for (const auto service : api::corev1::ServiceList(workloads.services).items()) {
      services_.emplace(service.key(), service);
    }
    for (const auto slice :
         api::discoveryv1::EndpointSliceList(workloads.endpoint_slices).items()) {
      const bool serves = std::ranges::any_of(slice.endpoints(), [](auto endpoint) {
        const auto conditions = endpoint.conditions();
        return !conditions.has_ready() || conditions.ready() || conditions.serving();
      });
      if (!serves) continue;
      const api::NamespacedName service{slice.ns(), slice.labels()["kubernetes.io/service-name"]};
      for (const auto port : slice.ports()) served_ports_.emplace(service, port.name());
    }
  }

  std::optional<WorkloadProblem> check(const EntryPoint& entry,
                                       const ServiceBackend& backend) const {
    const api::NamespacedName& key = backend.service;
    const std::string correct =
        "correct the backend or the Service; skiff kubectl get services -n " +
        cmdutil::shell_word(key.ns);
    const auto found = services_.find(key);
    if (found == services_.end()) {
      // The Services of another namespace may not have been listed; the route's status tells.
      if (!has_services_ || key.ns != api::ObjectView(*entry.object).ns()) return {};
      return entry.problem_behind(key, "ServiceNotFound", "does not exist", correct);
    }
    const auto spec = found->second.spec();
    if (spec.type() == api::corev1::ServiceType::kExternalName) return {};
    const auto port = spec.ports().find_if([&](auto one) { return backend.matches(one); });
    if (!port.is_set()) {
      const std::string name =
          backend.port_name.empty() ? fmt::to_string(backend.port_number) : backend.port_name;
      return entry.problem_behind(key, "PortNotFound", "has no port " + name, correct);
    }
    if (!has_endpoints_ || served_ports_.contains({key, port.name()})) return {};
    return entry.problem_behind(key, "NoEndpoints",
                                fmt::format("has no ready endpoints for port {}", port.port()),
                                why_advice("service", key));
  }

 private:
  bool has_services_;
  bool has_endpoints_;
  std::map<api::NamespacedName, api::corev1::Service> services_;
  std::set<std::pair<api::NamespacedName, std::string>> served_ports_;  // by the port's name
};

}  // namespace

WorkloadProblem EntryPoint::problem(std::string reason, const std::string& text,
                                    const std::string& advice) const {
  const api::NamespacedName key = api::ObjectView(*object).key();
  const std::string what = cmdutil::one_line(fmt::format("{} {} {}", kind, key.to_string(), text));
  return {group, resource, key.ns, key.name, std::move(reason), what, cmdutil::one_line(advice)};
}

WorkloadProblem EntryPoint::problem_behind(const api::NamespacedName& service, std::string reason,
                                           const std::string& text,
                                           const std::string& advice) const {
  const std::string name =
      service.ns == api::ObjectView(*object).ns() ? service.name : service.to_string();
  return problem(std::move(reason), fmt::format("leads to the Service {}, which {}", name, text),
                 advice);
}

std::vector<EntryPoint> entry_points(const Workloads& workloads) {
  std::vector<EntryPoint> out;
  for (const auto ingress : api::networkingv1::IngressList(workloads.ingresses).items()) {
    out.push_back(
        {&ingress.json(), "networking.k8s.io", "ingresses", "ingress", service_backends(ingress)});
  }
  for (const api::Value& route : workloads.routes["items"].items()) {
    out.push_back(gateway_api_object(route));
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

std::vector<WorkloadProblem> broken_entry_points(const Workloads& workloads) {
  std::vector<WorkloadProblem> out;
  for (const api::Value& gateway : workloads.gateways["items"].items()) {
    if (auto found = check_conditions_of(gateway_api_object(gateway))) out.push_back(*found);
  }
  const ServiceIndex services(workloads);
  for (const EntryPoint& entry : entry_points(workloads)) {
    std::optional<WorkloadProblem> found;
    if (entry.group == kGatewayGroup) found = check_conditions_of(entry);
    for (const ServiceBackend& backend : entry.backends) {
      if (!found) found = services.check(entry, backend);
    }
    if (found) out.push_back(std::move(*found));
  }
  return out;
}

}  // namespace skiff::diagnostics
