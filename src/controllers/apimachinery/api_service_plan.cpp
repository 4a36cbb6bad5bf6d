#include "apimachinery/api_service_plan.hpp"

#include "skiff/api/group_priority.hpp"
#include "skiff/client/endpoints.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kManaged = "kube-aggregator.kubernetes.io/automanaged";

}  // namespace

Value custom_api_service(const std::string& name) {
  const std::size_t dot = name.find('.');
  Value spec = Value::object({{"group", name.substr(dot + 1)}, {"version", name.substr(0, dot)}});
  spec.set("groupPriorityMinimum", api::kCustomGroupPriority);
  spec.set("versionPriority", api::kCustomVersionPriority);
  Value metadata = Value::object({{"name", name}, {"labels", Value::object({{kManaged, "true"}})}});
  Value out = Value::object({{"kind", "APIService"}, {"apiVersion", "apiregistration.k8s.io/v1"}});
  out.set("metadata", std::move(metadata));
  out.set("spec", std::move(spec));
  return out;
}

Registration plan_registration(const Value* present, const Value& desired, bool served) {
  if (!present) return served ? Registration::create : Registration::leave;
  if (!(*present)["metadata"]["labels"].has(kManaged)) return Registration::leave;
  if (!served) return Registration::remove;
  return (*present)["spec"] == desired["spec"] ? Registration::leave : Registration::update;
}

Availability plan_availability(const Value& api_service, const Value* service,
                               std::span<const ObjectPtr> slices, WallTime now) {
  const Value& reference = api_service["spec"]["service"];
  const auto result_of = [&](bool good, std::string_view reason, const std::string& message) {
    return Availability{make_condition("Available", good ? "True" : "False", reason, message, now),
                        {}};
  };
  if (reference.is_null()) {
    return result_of(true, "Local", "Local APIServices are always available");
  }
  const std::string& ns = reference["namespace"].as_string();
  const std::string& name = reference["name"].as_string();
  const std::int64_t port = reference["port"].as_int();
  const std::string which = "service/" + name + " in \"" + ns + "\"";
  if (!service) return result_of(false, "ServiceNotFound", which + " is not present");
  Availability out = result_of(true, "Passed", "all checks passed");
  if ((*service)["spec"]["type"].as_string() == "ExternalName") {
    out.endpoints.push_back(
        client::host_and_port((*service)["spec"]["externalName"].as_string(), port));
    return out;
  }
  const auto port_name = client::port_name(*service, port);
  if (!port_name) {
    return result_of(false, "ServicePortError",
                     which + " is not listening on port " + std::to_string(port));
  }
  if (slices.empty()) {
    return result_of(false, "EndpointsNotFound", "cannot find endpointslices for " + which);
  }
  for (const ObjectPtr& slice : slices) {
    client::append_ready(slice->root(), *port_name, out.endpoints);
  }
  if (!out.endpoints.empty()) return out;
  return result_of(
      false, "MissingEndpoints",
      "endpointslices for " + which + " have no addresses with port name \"" + *port_name + "\"");
}

std::string probe_url(const Value& api_service, const std::string& endpoint) {
  const Value& spec = api_service["spec"];
  const std::string& group = spec["group"].as_string();
  return "https://" + endpoint + (group.empty() ? "/api/" : "/apis/" + group + "/") +
         spec["version"].as_string();
}

}  // namespace skiff::controllers
