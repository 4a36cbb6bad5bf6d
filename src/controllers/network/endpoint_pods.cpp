// Computes a Service's endpoints from its pods.
#include <set>

#include "network/endpoint_plan.hpp"
#include "skiff/api/helpers/pod.hpp"

namespace skiff::controllers {
namespace {

// The numbers of a pod's ports by name and protocol. Containers take precedence over sidecars.
using NamedPorts = std::map<std::pair<std::string_view, std::string_view>, std::int64_t>;
NamedPorts named_ports_of(const Value& pod) {
  NamedPorts out;
  const auto add = [&](const Value& container) {
    for (const Value& p : container["ports"].items()) {
      if (p["name"].as_string().empty()) continue;
      out.try_emplace({p["name"].as_string(), p["protocol"].as_string_or("TCP")},
                      p["containerPort"].as_int());
    }
  };
  for (const Value& c : pod["spec"]["containers"].items()) add(c);
  for (const Value& c : pod["spec"]["initContainers"].items()) {
    if (api::is_sidecar(c)) add(c);
  }
  return out;
}

// The port that a service's target is on a pod; 0 for none.
std::int64_t target_port(const Value& port, const NamedPorts& named) {
  const Value& target = port["targetPort"];
  if (target.is_int() && target.as_int() != 0) return target.as_int();
  if (!target.is_string() || target.as_string().empty()) return port["port"].as_int();
  const auto found = named.find({target.as_string(), port["protocol"].as_string_or("TCP")});
  return found != named.end() ? found->second : 0;
}

Value reference_to_pod(const api::Object& pod) {
  return Value::object(
      {{"kind", "Pod"}, {"namespace", pod.ns()}, {"name", pod.name()}, {"uid", pod.uid()}});
}

// The host name DNS serves for the pod under this service; "" for none.
std::string endpoint_hostname(const Value& service, const Value& pod) {
  const std::string& hostname = pod["spec"]["hostname"].as_string();
  if (hostname.empty() || pod["spec"]["subdomain"] != service["metadata"]["name"]) return "";
  return hostname;
}

void add_hints(Value& endpoint, const std::string& distribution) {
  const std::string zone = endpoint["zone"].as_string();
  const std::string node = endpoint["nodeName"].as_string();
  const bool same_node = distribution == "PreferSameNode";
  const bool same_zone =
      same_node || distribution == "PreferClose" || distribution == "PreferSameZone";
  if (!endpoint["conditions"]["ready"].as_bool()) return;
  if (same_zone && !zone.empty()) {
    endpoint.member("hints").member("forZones").push_back(Value::object({{"name", zone}}));
  }
  if (same_node && !node.empty()) {
    endpoint.member("hints").member("forNodes").push_back(Value::object({{"name", node}}));
  }
}

Value endpoint_of(const Value& service, const api::Object& pod, const std::string& ip,
                  const ZoneOf& zone_of) {
  const Value& root = pod.root();
  const bool serving = api::is_ready(root);
  const bool terminating = pod.deleting();
  const bool anyway = service["spec"]["publishNotReadyAddresses"].as_bool();
  Value endpoint = Value::object();
  endpoint.member("addresses").push_back(ip);
  endpoint.set("conditions", Value::object({{"ready", anyway || (serving && !terminating)},
                                            {"serving", serving},
                                            {"terminating", terminating}}));
  const std::string hostname = endpoint_hostname(service, root);
  if (!hostname.empty()) endpoint.set("hostname", hostname);
  endpoint.set("targetRef", reference_to_pod(pod));
  const std::string& node = root["spec"]["nodeName"].as_string();
  if (!node.empty()) {
    endpoint.set("nodeName", node);
    const std::string zone = zone_of(node);
    if (!zone.empty()) endpoint.set("zone", zone);
  }
  add_hints(endpoint, service["spec"]["trafficDistribution"].as_string());
  return endpoint;
}

}  // namespace

bool headless(const Value& service) {
  const std::string& ip = service["spec"]["clusterIP"].as_string();
  return ip.empty() || ip == "None";
}

std::string family_of(std::string_view ip) {
  return ip.find(':') == std::string_view::npos ? "IPv4" : "IPv6";
}

std::string pod_ip(const Value& pod, std::string_view family) {
  for (const Value& ip : pod["status"]["podIPs"].items()) {
    const std::string& text = ip["ip"].as_string();
    if (!text.empty() && family_of(text) == family) return text;
  }
  const std::string& only = pod["status"]["podIP"].as_string();
  return !only.empty() && family_of(only) == family ? only : "";
}

bool belongs_in_endpoints(const Value& pod, bool terminating_too) {
  if (api::is_pod_terminal(pod)) return false;
  if (pod["status"]["podIP"].as_string().empty() && pod["status"]["podIPs"].empty()) return false;
  return terminating_too || pod["metadata"]["deletionTimestamp"].is_null();
}

Value resolve_ports(const Value& service, const Value& pod) {
  const NamedPorts named = named_ports_of(pod);
  Value out = Value::array();
  for (const Value& port : service["spec"]["ports"].items()) {
    const std::int64_t number = target_port(port, named);
    if (number == 0) continue;
    Value resolved = Value::object({{"name", port["name"].as_string()},
                                    {"port", number},
                                    {"protocol", port["protocol"].as_string_or("TCP")}});
    if (port.has("appProtocol")) resolved.set("appProtocol", port["appProtocol"]);
    out.push_back(std::move(resolved));
  }
  return out;
}

namespace {

// The distinct results of resolve_ports() for a Service's pods. It is called once for pods with
// the same named ports, so the cost is not the product of ports and pods. The pods must outlive it.
class PortLists {
 public:
  explicit PortLists(const Value& service)
      : service_(service),
        by_pod_(std::ranges::any_of(service["spec"]["ports"].items(),
                                    [](const Value& p) { return p["targetPort"].is_string(); })) {}

  // The list's canonical JSON and the list. Equal lists have the same address.
  using List = std::pair<const std::string, Value>;
  const List* of(const Value& pod) {
    const List*& known = by_names_[by_pod_ ? named_ports_of(pod) : NamedPorts()];
    if (known != nullptr) return known;
    Value ports = resolve_ports(service_, pod);
    std::string key;
    append_canonical_json(key, ports);
    return known = &*lists_.try_emplace(std::move(key), std::move(ports)).first;
  }

 private:
  const Value& service_;
  bool by_pod_;
  std::map<std::string, Value> lists_;
  std::map<NamedPorts, const List*> by_names_;
};

}  // namespace

Task<std::vector<EndpointGroup>> service_groups(ObjectPtr object, std::vector<ObjectPtr> pods,
                                                ZoneOf zone_of, ScanPacer* pacer) {
  const Value& service = object->root();
  const auto selector = api::LabelSelector::from_map(service["spec"]["selector"]);
  std::map<std::string, EndpointGroup> groups;
  PortLists lists(service);
  for (const Value& family : service["spec"]["ipFamilies"].items()) {
    std::map<const PortLists::List*, EndpointGroup*> by_list;
    for (const ObjectPtr& pod : pods) {
      if (pacer->examine()) co_await yield();
      if (!selector.matches(pod->labels())) continue;
      if (!belongs_in_endpoints(pod->root(), true)) continue;
      const std::string ip = pod_ip(pod->root(), family.as_string());
      if (ip.empty()) continue;
      const PortLists::List* list = lists.of(pod->root());
      EndpointGroup*& group = by_list[list];
      if (group == nullptr) {
        group = &groups[family.as_string() + " " + list->first];
        group->address_type = family.as_string();
        group->ports = list->second;
      }
      group->endpoints.push_back(endpoint_of(service, *pod, ip, zone_of));
    }
  }
  std::vector<EndpointGroup> out;
  for (auto& [key, group] : groups) out.push_back(std::move(group));
  co_return out;
}

namespace {

// Converts to EndpointSlice ports, where an unnamed port has an empty name.
Value mirrored_ports(const Value& subset) {
  Value out = Value::array();
  for (Value port : subset["ports"].items()) {
    if (!port.has("name")) port.set("name", "");
    out.push_back(std::move(port));
  }
  return out;
}

void mirror(const Value& subset, const char* field, bool ready,
            std::map<std::string, EndpointGroup>& groups) {
  std::map<std::string, EndpointGroup*> by_family;
  for (const Value& address : subset[field].items()) {
    const std::string family = family_of(address["ip"].as_string());
    EndpointGroup*& group = by_family[family];
    if (group == nullptr) {
      Value ports = mirrored_ports(subset);
      std::string key = family + " ";
      append_canonical_json(key, ports);
      group = &groups[key];
      group->address_type = family;
      group->ports = std::move(ports);
    }
    Value endpoint = Value::object();
    endpoint.member("addresses").push_back(address["ip"]);
    endpoint.set("conditions", Value::object({{"ready", ready}}));
    for (const char* copied : {"hostname", "nodeName", "targetRef"}) {
      if (address.has(copied)) endpoint.set(copied, address[copied]);
    }
    group->endpoints.push_back(std::move(endpoint));
  }
}

}  // namespace

std::vector<EndpointGroup> mirrored_groups(const Value& endpoints) {
  std::map<std::string, EndpointGroup> groups;
  for (const Value& subset : endpoints["subsets"].items()) {
    mirror(subset, "addresses", true, groups);
    mirror(subset, "notReadyAddresses", false, groups);
  }
  std::vector<EndpointGroup> out;
  for (auto& [key, group] : groups) out.push_back(std::move(group));
  return out;
}

namespace {

// An address of an Endpoints object with where it belongs.
struct Address {
  Value value;
  bool ready;
};

Value address_of(const Value& service, const api::Object& pod, const std::string& ip) {
  Value address = Value::object({{"ip", ip}});
  const std::string hostname = endpoint_hostname(service, pod.root());
  if (!hostname.empty()) address.set("hostname", hostname);
  const std::string& node = pod["spec"]["nodeName"].as_string();
  if (!node.empty()) address.set("nodeName", node);
  address.set("targetRef", reference_to_pod(pod));
  return address;
}

}  // namespace

std::string subset_address(const Value& service, const Value& pod) {
  const Value& spec = service["spec"];
  if (!belongs_in_endpoints(pod, spec["publishNotReadyAddresses"].as_bool())) return "";
  return pod_ip(pod, spec["ipFamilies"][std::size_t{0}].as_string_or("IPv4"));
}

// Ports that the same addresses serve make one subset.
Value endpoint_subsets(const Value& service, std::span<const ObjectPtr> pods) {
  const bool anyway = service["spec"]["publishNotReadyAddresses"].as_bool();
  std::map<std::string, Address> addresses;  // by IP and pod
  PortLists lists(service);
  using Ids = std::set<std::string>;
  std::map<const PortLists::List*, Ids> ids_by_list;
  for (const ObjectPtr& pod : pods) {
    const std::string ip = subset_address(service, pod->root());
    if (ip.empty()) continue;
    const std::string id = ip + " " + pod->uid();
    addresses[id] = {address_of(service, *pod, ip), anyway || api::is_ready(pod->root())};
    ids_by_list[lists.of(pod->root())].insert(id);
  }
  std::map<std::string, std::pair<Value, std::vector<const Ids*>>> ports;  // endpoints by port
  for (const auto& [list, ids] : ids_by_list) {
    Value resolved = list->second;
    if (service["spec"]["ports"].empty()) resolved.push_back(Value());  // headless without ports
    for (Value& port : resolved.mutable_items()) {
      if (port["name"].as_string().empty()) port.erase("name");
      std::string key;
      append_canonical_json(key, port);
      auto& entry = ports[key];
      entry.first = std::move(port);
      entry.second.push_back(&ids);
    }
  }
  std::map<std::vector<const Ids*>, std::vector<Value>> by_lists;
  for (auto& [key, entry] : ports) by_lists[entry.second].push_back(std::move(entry.first));
  std::map<Ids, std::vector<Value>> grouped;  // the order does not depend on addresses in memory
  for (auto& [parts, served] : by_lists) {
    Ids all;
    for (const Ids* ids : parts) all.insert(ids->begin(), ids->end());
    grouped[std::move(all)] = std::move(served);
  }
  Value subsets = Value::array();
  for (auto& [ids, served] : grouped) {
    Value subset = Value::object();
    for (const std::string& id : ids) {
      const Address& address = addresses[id];
      subset.member(address.ready ? "addresses" : "notReadyAddresses").push_back(address.value);
    }
    for (Value& port : served) {
      if (!port.is_null()) subset.member("ports").push_back(std::move(port));
    }
    subsets.push_back(std::move(subset));
  }
  return subsets;
}

}  // namespace skiff::controllers
