#include "network/load_balancer_plan.hpp"

#include "network/endpoint_plan.hpp"
#include "skiff/api/helpers/conditions.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kExcluded = "node.kubernetes.io/exclude-from-external-load-balancers";
// Set on the nodes of a local cluster: the host's address from which their ports are forwarded.
constexpr const char* kForwardedFrom = "skiff.io/forwarded-from";

bool accepts_traffic(const ObjectPtr& node) {
  return node && !node->labels().has(kExcluded) && !node->deleting() && api::is_ready(node->root());
}

// The address people outside reach it by, of a family.
std::string address_of(const Value& node, std::string_view family) {
  for (const char* type : {"ExternalIP", "InternalIP"}) {
    for (const Value& a : node["status"]["addresses"].items()) {
      const std::string& address = a["address"].as_string();
      if (a["type"].as_string() == type && family_of(address) == family) return address;
    }
  }
  return "";
}

}  // namespace

bool wants_balancer(const Value& service) {
  const Value& spec = service["spec"];
  return spec["type"].as_string() == "LoadBalancer" && spec["loadBalancerClass"].is_null();
}

std::vector<std::string> balancer_ports(const Value& service) {
  std::vector<std::string> ports;
  for (const Value& port : service["spec"]["ports"].items()) {
    ports.push_back(std::string(port["protocol"].as_string_or("TCP")) + "/" +
                    std::to_string(port["port"].as_int()));
  }
  return ports;
}

bool is_older(const api::Object& a, const api::Object& b) {
  const std::string& at_a = a.metadata()["creationTimestamp"].as_string();
  const std::string& at_b = b.metadata()["creationTimestamp"].as_string();
  return at_a != at_b ? at_a < at_b : a.uid() < b.uid();
}

bool moves_addresses(const ObjectPtr& previous, const ObjectPtr& current) {
  const bool takes = accepts_traffic(current);
  if (takes != accepts_traffic(previous)) return true;
  return takes && ((*previous)["status"]["addresses"] != (*current)["status"]["addresses"] ||
                   previous->labels()[kForwardedFrom] != current->labels()[kForwardedFrom]);
}

Value balancer_status(const Value& service, std::span<const ObjectPtr> nodes,
                      const std::set<std::string>& with_endpoints) {
  const bool local = service["spec"]["externalTrafficPolicy"].as_string() == "Local";
  Value ingress = Value::array();
  for (const ObjectPtr& node : nodes) {
    const std::string& host = node->labels()[kForwardedFrom].as_string();
    if (host.empty() || !accepts_traffic(node)) continue;
    ingress.push_back(Value::object({{"ip", host}, {"ipMode", "Proxy"}}));
    return Value::object({{"ingress", std::move(ingress)}});
  }
  for (const ObjectPtr& node : nodes) {
    if (ingress.size() == kMaxBalancers) break;
    if (!accepts_traffic(node)) continue;
    if (local && !with_endpoints.contains(node->name())) continue;
    for (const Value& family : service["spec"]["ipFamilies"].items()) {
      const std::string address = address_of(node->root(), family.as_string());
      if (address.empty() || ingress.size() == kMaxBalancers) continue;
      ingress.push_back(Value::object({{"ip", address}, {"ipMode", "VIP"}}));
    }
  }
  if (ingress.empty()) return Value::object();
  return Value::object({{"ingress", std::move(ingress)}});
}

}  // namespace skiff::controllers
