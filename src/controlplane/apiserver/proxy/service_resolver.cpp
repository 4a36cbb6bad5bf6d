#include "proxy/service_resolver.hpp"

#include "skiff/api/client/endpoints.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/lib/base/ip_address.hpp"

namespace skiff::apiserver {

constexpr std::int64_t kHttps = 443;

Result<std::string> endpoint_of(registry::Registry& registry,
                                api::admissionregistrationv1::ServiceReference reference) {
  const auto& ns = reference.namespace_();
  const auto& name = reference.name();
  const std::int64_t port = reference.has_port() ? reference.port() : kHttps;
  const auto service = registry.get({api::find_resource("", "v1", "services"), ns, name, ""});
  if (!service) return Error{Code::unavailable, "service \"" + name + "\" not found"};
  const api::Ptr<api::corev1::Service> object(registry::object_of(*service));
  if (object->spec().type() == api::corev1::ServiceType::kExternalName) {
    return join_host_port(object->spec().external_name(), port);
  }
  const auto wanted = client::port_name(*object, port);
  if (!wanted) {
    return unavailable(fmt::format("no service port {} found for service \"{}\"", port, name));
  }
  registry::ListOptions of_service;
  of_service.label_selector = "kubernetes.io/service-name=" + name;
  const registry::Target slices{api::find_resource("discovery.k8s.io", "v1", "endpointslices"), ns,
                                "", ""};
  SKIFF_TRY(const registry::Listing found, registry.list(slices, of_service));
  std::vector<std::string> ready, of_other_family;
  for (const registry::ItemPtr& item : found.items) {
    const api::Ptr<api::discoveryv1::EndpointSlice> slice(registry::object_of(item));
    const bool primary = slice->address_type().str() == object->spec().ip_families()[0];
    client::append_ready(*slice, *wanted, primary ? ready : of_other_family);
  }
  if (ready.empty()) ready = std::move(of_other_family);  // the server may listen on only one
  if (ready.empty()) {
    return Error{Code::unavailable, "no endpoints available for service \"" + name + "\""};
  }
  return ready[registry.env().random->below(ready.size())];
}

}  // namespace skiff::apiserver
