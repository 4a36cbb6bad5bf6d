#include "apimachinery/api_service_plan.hpp"

#include "skiff/api/client/endpoints.hpp"
#include "skiff/api/group_priority.hpp"
#include "skiff/lib/base/ip_address.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kManaged = "kube-aggregator.kubernetes.io/automanaged";

}  // namespace

Document<APIService> custom_api_service(const std::string& name) {
  const std::size_t dot = name.find('.');
  Document<APIService> out;
  out.edit().metadata().set_name(name).labels().set(kManaged, "true");
  out.edit()
      .spec()
      .set_group(name.substr(dot + 1))
      .set_version(name.substr(0, dot))
      .set_group_priority_minimum(api::kCustomGroupPriority)
      .set_version_priority(api::kCustomVersionPriority);
  return out;
}

Registration plan_registration(APIService present, APIService desired, bool served) {
  if (!present.is_set()) return served ? Registration::create : Registration::leave;
  if (!present.labels().contains(kManaged)) return Registration::leave;
  if (!served) return Registration::remove;
  return present.spec() == desired.spec() ? Registration::leave : Registration::update;
}

Availability plan_availability(APIService api_service, corev1::Service service,
                               std::span<const Ptr<api::discoveryv1::EndpointSlice>> slices) {
  const auto reference = api_service.spec().service();
  if (!reference.is_set()) return {true, "Local", "Local APIServices are always available"};
  const std::int64_t port = reference.port();
  const std::string which =
      "service/" + reference.name() + " in \"" + reference.namespace_() + "\"";
  if (!service.is_set()) return {false, "ServiceNotFound", which + " is not present"};
  Availability out{true, "Passed", "all checks passed"};
  if (service.spec().type() == corev1::ServiceType::kExternalName) {
    out.endpoints.push_back(join_host_port(service.spec().external_name(), port));
    return out;
  }
  const auto port_name = client::port_name(service, port);
  if (!port_name) {
    return {false, "ServicePortError", fmt::format("{} is not listening on port {}", which, port)};
  }
  if (slices.empty()) {
    return {false, "EndpointsNotFound", "cannot find endpointslices for " + which};
  }
  for (const auto& slice : slices) client::append_ready(*slice, *port_name, out.endpoints);
  if (!out.endpoints.empty()) return out;
  return {
      false, "MissingEndpoints",
      "endpointslices for " + which + " have no addresses with port name \"" + *port_name + "\""};
}

std::string probe_url(APIService api_service, const std::string& endpoint) {
  const auto& group = api_service.spec().group();
  return "https://" + endpoint + (group.empty() ? "/api/" : "/apis/" + group + "/") +
         api_service.spec().version();
}

}  // namespace skiff::controllers
