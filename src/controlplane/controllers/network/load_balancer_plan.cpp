#include "network/load_balancer_plan.hpp"

#include "skiff/api/wellknown/reserved_ports.hpp"

namespace skiff::controllers {

bool wants_balancer(corev1::Service service) {
  return service.spec().type() == corev1::ServiceType::kLoadBalancer &&
         !service.spec().has_load_balancer_class();
}

std::vector<std::string> balancer_ports(corev1::Service service) {
  std::vector<std::string> ports;
  for (const corev1::ServicePort port : service.spec().ports())
    ports.push_back(wellknown::port_name(port.protocol().str(), port.port()));
  return ports;
}

std::map<std::string, std::string> builtin_ports(corev1::Node node) {
  std::map<std::string, std::string> out;
  for (const wellknown::ReservedPort& port : wellknown::reserved_ports(node.json())) {
    if (port.owner == wellknown::kLoadBalancers) continue;
    out.emplace(wellknown::port_name(port.protocol, port.number), port.owner);
  }
  return out;
}

std::string builtin_conflict(const PortNames& ports, corev1::Node node) {
  if (ports.empty()) return "";
  for (const auto& [port, owner] : builtin_ports(node)) {
    if (ports.contains(port)) return port + " is reserved by skiff (" + owner + ")";
  }
  return "";
}

bool is_older(corev1::Service a, corev1::Service b) {
  return std::tie(a.metadata().creation_timestamp(), a.uid()) <
         std::tie(b.metadata().creation_timestamp(), b.uid());
}

}  // namespace skiff::controllers
