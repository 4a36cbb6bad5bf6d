#include "skiff/api/controller/port_users.hpp"

#include <algorithm>

#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/wellknown/reserved_ports.hpp"

namespace skiff::controllers {
namespace {

bool is_address_of(api::corev1::Node node, std::string_view address) {
  for (const auto entry : node.status().addresses()) {
    if (entry.address() == address) return true;
  }
  return false;
}

PortNames service_port_names(api::corev1::Service service) {
  PortNames out;
  for (const auto port : service.spec().ports())
    out.insert(wellknown::port_name(port.protocol().str(), port.port()));
  return out;
}

}  // namespace

bool has_balancer_address_of(api::corev1::Service service, api::corev1::Node node) {
  return std::ranges::any_of(service.status().load_balancer().ingress(), [&](auto entry) {
    return !entry.ip().empty() && entry.ip_mode() != api::corev1::LoadBalancerIPMode::kProxy &&
           is_address_of(node, entry.ip());
  });
}

bool has_external_ip_of(api::corev1::Service service, api::corev1::Node node) {
  return std::ranges::any_of(service.spec().external_ips(),
                             [&](const auto& address) { return is_address_of(node, address); });
}

PortNames balancer_ports_on(api::corev1::Service service, api::corev1::Node node) {
  return has_balancer_address_of(service, node) ? service_port_names(service) : PortNames();
}

PortNames direct_ports_on(api::corev1::Service service, api::corev1::Node node) {
  PortNames out = has_external_ip_of(service, node) ? service_port_names(service) : PortNames();
  for (const auto port : service.spec().ports()) {
    if (port.node_port() != 0)
      out.insert(wellknown::port_name(port.protocol().str(), port.node_port()));
  }
  return out;
}

PortNames host_ports_of(api::corev1::Pod pod) {
  PortNames out;
  if (pod.spec().node_name().empty() || api::is_pod_terminal(pod)) return out;
  for (const auto containers : {pod.spec().init_containers(), pod.spec().containers()}) {
    for (const auto container : containers) {
      for (const auto port : container.ports()) {
        if (port.host_port() != 0)
          out.insert(wellknown::port_name(port.protocol().str(), port.host_port()));
      }
    }
  }
  return out;
}

}  // namespace skiff::controllers
