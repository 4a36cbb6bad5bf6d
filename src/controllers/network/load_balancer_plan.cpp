#include "network/load_balancer_plan.hpp"

#include "network/endpoint_plan.hpp"
#include "skiff/api/forwarded_ports.hpp"
#include "skiff/api/helpers/conditions.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kExcluded = "node.kubernetes.io/exclude-from-external-load-balancers";
// The labels by which k3s' ServiceLB selects nodes.
constexpr const char* kK3sEnabled = "svccontroller.k3s.cattle.io/enablelb";
constexpr const char* kK3sPool = "svccontroller.k3s.cattle.io/lbpool";

bool has_k3s_label(const ObjectPtr& node) { return node && node->labels().has(kK3sEnabled); }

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

std::string port_key(const Value& port) {
  return std::string(port["protocol"].as_string_or("TCP")) + "/" +
         std::to_string(port["port"].as_int());
}

// Only the server's node counts: other nodes can write their own annotations.
std::string_view forwarded_ports(const ObjectPtr& node) {
  if (!node || !node->labels().has("node-role.kubernetes.io/control-plane")) return "";
  return node->annotations()[api::kForwardedPorts].as_string();
}

}  // namespace

void add_host_ports(Value& entry, std::span<const ExposedPort> ports,
                    std::span<const ObjectPtr> nodes) {
  const auto node =
      std::ranges::find_if(nodes, [](const ObjectPtr& n) { return !forwarded_ports(n).empty(); });
  if (node == nodes.end()) return;
  const Result<Value> on_host = api::parse_json(forwarded_ports(*node));
  if (!on_host) return;
  Value list = Value::array();
  bool differs = false;
  for (const ExposedPort& port : ports) {
    const std::int64_t number = (*on_host)[port.key].as_int(port.number);
    differs |= number != port.number;
    list.push_back(Value::object({{"port", number}, {"protocol", port.protocol}}));
  }
  if (differs) entry.set("ports", std::move(list));
}

bool wants_balancer(const Value& service) {
  const Value& spec = service["spec"];
  return spec["type"].as_string() == "LoadBalancer" && spec["loadBalancerClass"].is_null();
}

std::vector<std::string> balancer_ports(const Value& service) {
  std::vector<std::string> ports;
  for (const Value& port : service["spec"]["ports"].items()) {
    ports.push_back(port_key(port));
  }
  return ports;
}

bool is_older(const api::Object& a, const api::Object& b) {
  const std::string& at_a = a.metadata()["creationTimestamp"].as_string();
  const std::string& at_b = b.metadata()["creationTimestamp"].as_string();
  return at_a != at_b ? at_a < at_b : a.uid() < b.uid();
}

std::vector<std::string> ignored_balancer_settings(const api::Object& service,
                                                   std::span<const ObjectPtr> nodes) {
  std::vector<std::string> out;
  if (!service["spec"]["loadBalancerIP"].as_string().empty())
    out.emplace_back("spec.loadBalancerIP");
  if (service.labels().has(kK3sPool)) out.push_back(std::string("the label ") + kK3sPool);
  if (std::ranges::any_of(nodes, has_k3s_label))
    out.push_back(std::string("the node label ") + kK3sEnabled);
  return out;
}

bool moves_addresses(const ObjectPtr& previous, const ObjectPtr& current) {
  if (has_k3s_label(previous) != has_k3s_label(current)) return true;  // for the warning
  if (forwarded_ports(previous) != forwarded_ports(current)) return true;
  const bool takes = accepts_traffic(current);
  if (takes != accepts_traffic(previous)) return true;
  return takes &&
         ((*previous)["status"]["addresses"] != (*current)["status"]["addresses"] ||
          previous->labels()[api::kForwardedFrom] != current->labels()[api::kForwardedFrom]);
}

Value balancer_status(const Value& service, std::span<const ObjectPtr> nodes,
                      const std::set<std::string>& with_endpoints) {
  const bool local = service["spec"]["externalTrafficPolicy"].as_string() == "Local";
  Value ingress = Value::array();
  for (const ObjectPtr& node : nodes) {
    const std::string& host = node->labels()[api::kForwardedFrom].as_string();
    if (host.empty() || !accepts_traffic(node)) continue;
    Value entry = Value::object({{"ip", host}, {"ipMode", "Proxy"}});
    std::vector<ExposedPort> ports;
    for (const Value& port : service["spec"]["ports"].items()) {
      ports.push_back({port_key(port), port["protocol"].as_string(), port["port"].as_int()});
    }
    add_host_ports(entry, ports, nodes);
    ingress.push_back(std::move(entry));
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
