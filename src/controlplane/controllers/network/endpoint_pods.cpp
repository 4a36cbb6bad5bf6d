// Computes a Service's endpoints from its pods.
#include <set>

#include "network/endpoint_plan.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/lib/base/ip_address.hpp"

namespace skiff::controllers {
namespace {

// The numbers of a pod's ports by name and protocol. Containers take precedence over sidecars.
using NamedPorts = std::map<std::pair<std::string_view, std::string_view>, std::int64_t>;
NamedPorts named_ports_of(corev1::Pod pod) {
  NamedPorts out;
  const auto add = [&](corev1::Container container) {
    for (const corev1::ContainerPort port : container.ports()) {
      if (port.name().empty()) continue;
      out.try_emplace({port.name(), protocol_or_tcp(port.protocol())}, port.container_port());
    }
  };
  for (const corev1::Container c : pod.spec().containers()) add(c);
  for (const corev1::Container c : pod.spec().init_containers()) {
    if (api::is_sidecar(c)) add(c);
  }
  return out;
}

// The number of a Service port's target on a pod; 0 for none.
std::int64_t target_port(corev1::ServicePort port, const NamedPorts& named) {
  const Value& target = port.target_port();
  if (target.as_int() != 0) return target.as_int();
  if (target.as_string().empty()) return port.port();
  const auto found = named.find({target.as_string(), protocol_or_tcp(port.protocol())});
  return found != named.end() ? found->second : 0;
}

// Only IPv6 addresses have several valid spellings.
std::string canonical_address(const std::string& ip) {
  if (family_of(ip) == "IPv4") return ip;
  const auto parsed = IpAddress::parse(ip);
  return parsed ? parsed->to_string() : ip;
}

// The pod's address of a family; "" if it has none.
std::string pod_ip(corev1::Pod pod, std::string_view family) {
  for (const corev1::PodIP entry : pod.status().pod_ips()) {
    if (!entry.ip().empty() && family_of(entry.ip()) == family)
      return canonical_address(entry.ip());
  }
  const auto& primary = pod.status().pod_ip();
  return family_of(primary) == family ? canonical_address(primary) : "";
}

// The host name that DNS serves for the pod under this Service.
std::optional<std::string> endpoint_hostname(corev1::Service service, corev1::Pod pod) {
  if (pod.spec().subdomain() != service.name()) return std::nullopt;
  return omit_empty(pod.spec().hostname());
}

void refer_to_pod(Editor<corev1::ObjectReference> reference, corev1::Pod pod) {
  reference.set_kind("Pod").set_namespace(pod.ns()).set_name(pod.name()).set_uid(pod.uid());
}

void add_hints(Editor<discoveryv1::Endpoint> endpoint, corev1::TrafficDistribution distribution) {
  using corev1::TrafficDistribution;
  const bool same_node = distribution == TrafficDistribution::kPreferSameNode;
  const bool same_zone = same_node || distribution == TrafficDistribution::kPreferClose ||
                         distribution == TrafficDistribution::kPreferSameZone;
  if (const std::string zone = endpoint.view().zone(); same_zone && !zone.empty()) {
    endpoint.hints().for_zones().add().set_name(zone);
  }
  if (const std::string node = endpoint.view().node_name(); same_node && !node.empty()) {
    endpoint.hints().for_nodes().add().set_name(node);
  }
}

Document<discoveryv1::Endpoint> endpoint_of(corev1::Service service, corev1::Pod pod,
                                            const std::string& ip, const std::string& zone) {
  const bool serving = api::is_ready(pod);
  const bool ready = service.spec().publish_not_ready_addresses() || (serving && !pod.deleting());
  Document<discoveryv1::Endpoint> out;
  const auto endpoint = out.edit();
  endpoint.addresses().add(ip);
  endpoint.conditions().set_ready(ready).set_serving(serving).set_terminating(pod.deleting());
  refer_to_pod(endpoint.set_hostname(endpoint_hostname(service, pod)).target_ref(), pod);
  endpoint.set_node_name(omit_empty(pod.spec().node_name())).set_zone(omit_empty(zone));
  if (ready) add_hints(endpoint, service.spec().traffic_distribution());
  return out;
}

// The distinct results of resolve_ports() for a Service's pods. It is called once for pods that
// agree on the named ports that the Service uses, so the cost is not the product of ports and pods.
// The pods must outlive it.
class PortLists {
 public:
  explicit PortLists(corev1::Service service) : service_(service) {
    for (const corev1::ServicePort port : service.spec().ports()) {
      if (port.target_port().is_string())
        targets_.emplace(port.target_port().as_string(), protocol_or_tcp(port.protocol()));
    }
  }

  // The list's canonical JSON and the list. Equal lists have the same address.
  using List = std::pair<const std::string, SlicePorts>;
  const List* of(corev1::Pod pod) {
    NamedPorts named = targets_.empty() ? NamedPorts() : named_ports_of(pod);
    std::erase_if(named, [this](const auto& port) { return !targets_.contains(port.first); });
    const List*& known = by_names_[std::move(named)];
    if (known != nullptr) return known;
    SlicePorts ports = resolve_ports(service_, pod);
    std::string key;
    append_canonical_json(key, ports.json());
    return known = &*lists_.try_emplace(std::move(key), std::move(ports)).first;
  }

 private:
  corev1::Service service_;
  std::set<NamedPorts::key_type> targets_;
  std::map<std::string, SlicePorts> lists_;
  std::map<NamedPorts, const List*> by_names_;
};

// Converts to EndpointSlice ports, where an unnamed port has an empty name.
SlicePorts mirrored_ports(corev1::EndpointSubset subset) {
  std::vector<Document<discoveryv1::EndpointPort>> out;
  for (const corev1::EndpointPort port : subset.ports()) {
    out.emplace_back(port.json()).edit().set_name(port.name());
  }
  return to_list(std::move(out));
}

// Adds the ready or the unready addresses of `subset` to `groups`.
void mirror(corev1::EndpointSubset subset, bool ready,
            std::map<std::string, EndpointGroup>& groups) {
  std::map<std::string, EndpointGroup*> by_family;
  for (const auto address : ready ? subset.addresses() : subset.not_ready_addresses()) {
    const std::string family = family_of(address.ip());
    EndpointGroup*& group = by_family[family];
    if (group == nullptr) {
      SlicePorts ports = mirrored_ports(subset);
      std::string key = family + " ";
      append_canonical_json(key, ports.json());
      group = &groups[key];
      group->address_type = family;
      group->ports = std::move(ports);
    }
    const auto endpoint = group->endpoints.emplace_back().edit();
    endpoint.addresses().add(canonical_address(address.ip()));
    endpoint.conditions().set_ready(ready);
    endpoint.set_hostname(omit_empty(address.hostname()));
    if (address.has_node_name()) endpoint.set_node_name(address.node_name());
    endpoint.set_target_ref(if_set(address.target_ref()));
  }
}

}  // namespace

bool is_headless(corev1::Service service) {
  const auto& ip = service.spec().cluster_ip();
  return ip.empty() || ip == "None";
}

bool has_managed_endpoints(corev1::Service service) {
  return !service.spec().selector().empty() &&
         service.spec().type() != corev1::ServiceType::kExternalName;
}

std::string_view protocol_or_tcp(corev1::Protocol protocol) {
  return protocol.empty() ? corev1::Protocol::kTCP.text : std::string_view(protocol.str());
}

SlicePorts resolve_ports(corev1::Service service, corev1::Pod pod) {
  const NamedPorts named = named_ports_of(pod);
  std::vector<Document<discoveryv1::EndpointPort>> out;
  for (const corev1::ServicePort port : service.spec().ports()) {
    const std::int64_t number = target_port(port, named);
    if (number == 0) continue;
    const auto resolved = out.emplace_back().edit().set_name(port.name()).set_port(number);
    resolved.set_protocol(corev1::Protocol::Constant{protocol_or_tcp(port.protocol())});
    if (port.has_app_protocol()) resolved.set_app_protocol(port.app_protocol());
  }
  return to_list(std::move(out));
}

std::vector<EndpointGroup> endpoint_groups_of(Ptr<corev1::Service> service,
                                              std::vector<Ptr<corev1::Pod>> pods, ZoneOf zone_of,
                                              metrics::Counter& examined) {
  const auto selector = api::LabelSelector::from_map(service->spec().selector().json());
  std::map<std::string, EndpointGroup> groups;
  PortLists lists(*service);
  for (const auto& family : service->spec().ip_families()) {
    std::map<const PortLists::List*, EndpointGroup*> by_list;
    for (const Ptr<corev1::Pod>& pod : pods) {
      examined.add();
      if (!selector.matches(pod->labels().json()) || api::is_pod_terminal(*pod)) continue;
      const std::string ip = pod_ip(*pod, family);
      if (ip.empty()) continue;
      const std::optional<std::string> zone = zone_of(*pod);
      if (!zone) continue;
      const PortLists::List* list = lists.of(*pod);
      EndpointGroup*& group = by_list[list];
      if (group == nullptr) {
        group = &groups[family + " " + list->first];
        group->address_type = family;
        group->ports = list->second;
      }
      group->endpoints.push_back(endpoint_of(*service, *pod, ip, *zone));
    }
  }
  std::vector<EndpointGroup> out;
  for (auto& [key, group] : groups) out.push_back(std::move(group));
  return out;
}

std::vector<EndpointGroup> mirrored_groups(corev1::Endpoints endpoints) {
  std::map<std::string, EndpointGroup> groups;
  for (const bool ready : {true, false}) {  // an address that is both is not ready
    for (const corev1::EndpointSubset subset : endpoints.subsets()) mirror(subset, ready, groups);
  }
  std::vector<EndpointGroup> out;
  for (auto& [key, group] : groups) out.push_back(std::move(group));
  return out;
}

std::string subset_address(corev1::Service service, corev1::Pod pod) {
  const corev1::ServiceSpec spec = service.spec();
  if (api::is_pod_terminal(pod) || (pod.deleting() && !spec.publish_not_ready_addresses()))
    return "";
  return spec.ip_families().empty() ? pod_ip(pod, "IPv4") : pod_ip(pod, spec.ip_families()[0]);
}

// Ports that the same addresses serve make one subset.
ListDocument<corev1::EndpointSubset> endpoint_subsets(corev1::Service service,
                                                      std::span<const Ptr<corev1::Pod>> pods) {
  using Port = Document<corev1::EndpointPort>;
  using Ids = std::set<std::string>;  // "IP UID" of pods
  std::map<std::string, corev1::Pod> pods_by_id;
  PortLists lists(service);
  std::map<const PortLists::List*, Ids> ids_by_list;
  for (const Ptr<corev1::Pod>& pod : pods) {
    const std::string ip = subset_address(service, *pod);
    if (ip.empty()) continue;
    const std::string id = ip + " " + pod->uid();
    pods_by_id.emplace(id, *pod);
    ids_by_list[lists.of(*pod)].insert(id);
  }
  std::map<std::string, std::pair<Port, std::vector<const Ids*>>> ports;  // endpoints by port
  for (const auto& [list, ids] : ids_by_list) {
    if (service.spec().ports().empty()) ports[""].second.push_back(&ids);  // headless without ports
    for (const discoveryv1::EndpointPort resolved : *list->second) {
      Port port(resolved.json());
      port.edit().set_name(omit_empty(resolved.name()));
      std::string key;
      append_canonical_json(key, port.json());
      auto& entry = ports[key];
      entry.first = std::move(port);
      entry.second.push_back(&ids);
    }
  }
  std::map<std::vector<const Ids*>, std::vector<Port>> by_lists;
  for (auto& [key, entry] : ports) by_lists[entry.second].push_back(std::move(entry.first));
  std::map<Ids, std::vector<Port>> grouped;  // the order does not depend on addresses in memory
  for (auto& [parts, served] : by_lists) {
    Ids all;
    for (const Ids* ids : parts) all.insert(ids->begin(), ids->end());
    grouped[std::move(all)] = std::move(served);
  }
  std::vector<Document<corev1::EndpointSubset>> subsets;
  for (auto& [ids, served] : grouped) {
    const auto subset = subsets.emplace_back().edit();
    for (const std::string& id : ids) {
      const corev1::Pod pod = pods_by_id.at(id);
      const bool ready = service.spec().publish_not_ready_addresses() || api::is_ready(pod);
      const auto address = (ready ? subset.addresses() : subset.not_ready_addresses()).add();
      address.set_ip(subset_address(service, pod))
          .set_hostname(endpoint_hostname(service, pod))
          .set_node_name(omit_empty(pod.spec().node_name()));
      refer_to_pod(address.target_ref(), pod);
    }
    for (Port& port : served) {
      if (port->port() != 0) subset.ports().add(std::move(port));
    }
  }
  return to_list(std::move(subsets));
}

}  // namespace skiff::controllers
