#include "server/gateway_services.hpp"

#include "server/gateway_status.hpp"
#include "skiff/api/controller/helpers.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/discovery.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/pki/keys.hpp"

namespace skiff::ingress {
namespace {

using GatewaySlice = api::discoveryv1::EndpointSlice;

constexpr const char* kGatewayNameLabel = "gateway.networking.k8s.io/gateway-name";  // GEP-1762
constexpr const char* kGenerationAnnotation = "skiff.io/gateway-generation";
constexpr const char* kByGatewayService = "gateway-service";  // an index of owner UIDs
constexpr std::size_t kMaxLabelLength = 63;

// The name of a Service is a DNS label, and that of a Gateway may be a subdomain.
std::string service_name_of(gatewayv1::Gateway gateway) {
  const std::string name = "skiff-gateway-" + gateway.name();
  if (name.size() <= kMaxLabelLength && name.find('.') == name.npos) return name;
  return "skiff-gateway-" + pki::sha256_hex(gateway.name()).substr(0, 16);
}

std::string service_port_name(std::uint16_t port) { return fmt::format("port-{}", port); }

// Blocking the owner's deletion would need permission to update its finalizers.
Document<api::metav1::OwnerReference> owner_reference_to(const api::Object& owner) {
  Document<api::metav1::OwnerReference> out(controllers::controller_reference(owner));
  out.edit().clear_block_owner_deletion();
  return out;
}

Document<corev1::Service> desired_service(const Ptr<gatewayv1::Gateway>& gateway,
                                          const GatewayResult& result) {
  Document<corev1::Service> out;
  const auto metadata = out.edit().metadata();
  metadata.set_name(service_name_of(*gateway)).set_namespace(gateway->ns());
  metadata.owner_references().add(owner_reference_to(*gateway.object()));
  const auto infrastructure = gateway->spec().infrastructure();
  for (const auto& [key, value] : infrastructure.labels()) metadata.labels().set(key, value);
  for (const auto& [key, value] : infrastructure.annotations()) {
    metadata.annotations().set(key, value);
  }
  metadata.labels().set("app.kubernetes.io/managed-by", kGatewayManager);
  if (gateway->name().size() <= kMaxLabelLength) {
    metadata.labels().set(kGatewayNameLabel, gateway->name());
  }
  metadata.annotations().set(kGenerationAnnotation, fmt::to_string(gateway->generation()));
  const auto spec = out.edit().spec();
  spec.set_cluster_ip(api::omit_empty(result.requested_address));
  for (const auto& [port, own] : result.own_ports) {
    spec.ports().add().set_name(service_port_name(port)).set_port(port).set_target_port(Value(own));
  }
  return out;
}

// Metadata that others have added stays until the Gateway changes.
bool is_current(corev1::Service present, corev1::Service desired) {
  const auto includes = [](api::MapView<std::string> all, api::MapView<std::string> part) {
    for (const auto& [key, value] : part) {
      if (!all.contains(key) || all[key] != value) return false;
    }
    return true;
  };
  const auto same_port = [](corev1::ServicePort a, corev1::ServicePort b) {
    return a.name() == b.name() && a.port() == b.port() && a.target_port() == b.target_port();
  };
  return includes(present.labels(), desired.labels()) &&
         includes(present.annotations(), desired.annotations()) &&
         std::ranges::equal(present.spec().ports(), desired.spec().ports(), same_port);
}

// Each port has a slice, because a node may fail to open some of them.
Document<GatewaySlice> desired_slice(const Ptr<corev1::Service>& service, std::uint16_t port,
                                     std::uint16_t own, client::TypedInformer<corev1::Node> nodes) {
  constexpr std::size_t kMaxNodes = 100;
  const auto is_v6 = [](const std::string& ip) { return ip.find(':') != ip.npos; };
  const bool v6 = is_v6(service->spec().cluster_ip());
  Document<GatewaySlice> out;
  const auto metadata = out.edit().metadata();
  // With the UID, the slices of a replaced Service are not in the way.
  metadata.set_name(fmt::format("{}-{}-{}", service->name(), port, service->uid().substr(0, 8)));
  metadata.set_namespace(service->ns());
  metadata.owner_references().add(owner_reference_to(*service.object()));
  metadata.labels().set("kubernetes.io/service-name", service->name());
  metadata.labels().set(kSliceManagerLabel, kGatewayManager);
  out.edit().set_address_type(api::discoveryv1::AddressType::Constant{v6 ? "IPv6" : "IPv4"});
  out.edit()
      .ports()
      .add()
      .set_name(service_port_name(port))
      .set_port(own)
      .set_protocol(corev1::Protocol::kTCP);
  for (const auto node : nodes.all()) {
    if (out->endpoints().size() == kMaxNodes) break;
    const std::optional<ProxyPort> proxy_port = find_proxy_port(*node, own);
    const auto address = node->status().addresses().find_if([&](corev1::NodeAddress a) {
      return a.type() == "InternalIP" && is_v6(a.address()) == v6;
    });
    if (!proxy_port || !proxy_port->error.empty() || !address.is_set() || !api::is_ready(*node))
      continue;
    const auto endpoint = out.edit().endpoints().add();
    endpoint.addresses().add(address.address());
    endpoint.conditions().set_ready(true);
    endpoint.set_node_name(node->name());
    if (api::feature_enabled("PreferSameTrafficDistribution"))  // clients use their own node
      endpoint.hints().for_nodes().add().set_name(node->name());
  }
  return out;
}

}  // namespace

GatewayServices::GatewayServices(client::Client& client, client::InformerFactory& informers)
    : services_(client, informers), slices_(client, informers), nodes_(informers) {
  slices_.add_index(kByGatewayService, [](GatewaySlice slice) {
    std::vector<std::string> keys;
    if (slice.labels()[kSliceManagerLabel] == kGatewayManager) {
      keys.push_back(api::controller_of(slice).uid());
    }
    return keys;
  });
}

Task<Result<void>> GatewayServices::remove(Ptr<gatewayv1::Gateway> gateway,
                                           client::Outcome* outcome) const {
  const Ptr<corev1::Service> service = services_.get(gateway->ns(), service_name_of(*gateway));
  if (!service || api::controller_of(*service).uid() != gateway->uid()) co_return Result<void>();
  co_return co_await services_.remove(service, outcome);
}

Task<Result<std::string>> GatewayServices::sync(Ptr<gatewayv1::Gateway> gateway,
                                                const GatewayResult* result,
                                                client::Outcome* outcome) const {
  Document<corev1::Service> desired = desired_service(gateway, *result);
  Ptr<corev1::Service> service = services_.get(desired->key());
  if (service && api::controller_of(*service).uid() != gateway->uid()) {
    co_return Error{Code::already_exists, "the Service " + service->name() + " has another owner"};
  }
  const std::string& requested = result->requested_address;
  if (service && !requested.empty() && service->spec().cluster_ip() != requested) {
    SKIFF_CO_CHECK(co_await services_.remove(service, outcome));  // a cluster IP is immutable
    service = nullptr;
  }
  if (!service) {
    SKIFF_CO_TRY(service, co_await services_.create(std::move(desired), outcome));
  } else if (!is_current(*service, *desired)) {
    Document<corev1::Service> next(*service);
    next.edit().metadata().set_labels(desired->labels()).set_annotations(desired->annotations());
    next.edit().spec().set_ports(desired->spec().ports());
    SKIFF_CO_TRY(service, co_await services_.update(std::move(next), outcome));
  }
  if (service->spec().cluster_ip().empty()) {
    co_return Error{Code::invalid, "the Service " + service->name() + " has no cluster IP"};
  }
  SKIFF_CO_CHECK(co_await sync_slices(service, result, outcome));
  co_return service->spec().cluster_ip();
}

Task<Result<void>> GatewayServices::sync_slices(Ptr<corev1::Service> service,
                                                const GatewayResult* result,
                                                client::Outcome* outcome) const {
  std::vector<Ptr<GatewaySlice>> unwanted = slices_.by_index(kByGatewayService, service->uid());
  for (const auto& ports : result->own_ports) {
    Document<GatewaySlice> desired = desired_slice(service, ports.first, ports.second, nodes_);
    const Ptr<GatewaySlice> present = slices_.get(desired->key());
    std::erase_if(unwanted, [&](const auto& slice) { return slice->name() == desired->name(); });
    if (!present) {
      SKIFF_CO_CHECK(co_await slices_.create(std::move(desired), outcome));
    } else if (!std::ranges::equal(present->endpoints(), desired->endpoints()) ||
               present->ports() != desired->ports()) {
      desired.edit().metadata().set_resource_version(present->resource_version());
      SKIFF_CO_CHECK(co_await slices_.update(std::move(desired), outcome));
    }
  }
  for (const Ptr<GatewaySlice>& slice : unwanted) {
    SKIFF_CO_CHECK(co_await slices_.remove(slice, outcome));
  }
  co_return Result<void>();
}

}  // namespace skiff::ingress
