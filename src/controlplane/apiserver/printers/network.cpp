// Table cells for networking kinds.
#include <set>

#include "printers/printers.hpp"
#include "skiff/api/helpers/default_class.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver::print {
namespace {

namespace networkingv1 = api::networkingv1;

// `Status` is that of a Service or an Ingress.
template <class Status>
std::string load_balancer_addresses(Status status) {
  std::set<std::string> out;
  for (const auto i : status.load_balancer().ingress()) out.insert(text_or(i.ip(), i.hostname()));
  out.erase("");
  return join(std::vector(out.begin(), out.end()), ",");
}

// The host ports of a local cluster, which its controllers list, in order, if they differ from the
// object's own `ports`. Empty for any other status.
template <class Status>
std::vector<std::string> host_ports(Status status, std::vector<std::string> ports) {
  const auto entries = status.load_balancer().ingress();
  if (entries.size() != 1 || entries[0].ip().empty() || entries[0].ports().size() != ports.size())
    return {};
  std::vector<std::string> listed;
  for (const auto p : entries[0].ports()) listed.push_back(to_string(p.port()));
  if (std::ranges::is_permutation(listed, ports)) listed.clear();
  return listed;
}

std::string with_port(const std::string& ip, const std::string& port) {
  if (port.empty()) return ip;
  return bracket_host(ip) + ":" + port;
}

std::string external_ip(corev1::Service service) {
  const corev1::ServiceSpec spec = service.spec();
  const std::string given = join(api::to_vector(spec.external_ips()), ",");
  if (spec.type() == corev1::ServiceType::kExternalName) return spec.external_name();
  if (spec.type() != corev1::ServiceType::kLoadBalancer) return or_none(given);
  std::string ips = load_balancer_addresses(service.status());
  std::vector<std::string> own;
  for (const auto p : spec.ports()) own.push_back(to_string(p.port()));
  std::vector<std::string> addresses = host_ports(service.status(), std::move(own));
  for (std::string& port : addresses) port = with_port(ips, port);
  if (!addresses.empty()) ips = join(addresses, ",");
  if (!given.empty()) ips += (ips.empty() ? "" : ",") + given;
  return text_or(ips, "<pending>");
}

std::string service_ports(corev1::ServiceSpec spec) {
  std::vector<std::string> parts;
  for (const auto p : spec.ports()) {
    const std::string node_port = p.node_port() > 0 ? ":" + to_string(p.node_port()) : "";
    parts.push_back(to_string(p.port()) + node_port + "/" + p.protocol().str());
  }
  return or_none(join(parts, ","));
}

Cells service(const Value& o, WallTime now) {
  const corev1::Service service(o);
  const corev1::ServiceSpec spec = service.spec();
  return row(name(o), spec.type().str(), or_none(text_or(spec.cluster_ips()[0], spec.cluster_ip())),
             external_ip(service), service_ports(spec), age(o, now), labels(spec.selector()));
}

Cells endpoints(const Value& o, WallTime now) {
  std::vector<std::string> all;
  for (const auto subset : corev1::Endpoints(o).subsets()) {
    for (const auto a : subset.addresses()) {
      if (subset.ports().empty()) all.push_back(a.ip());
    }
    for (const auto p : subset.ports()) {
      for (const auto a : subset.addresses()) all.push_back(with_port(a.ip(), to_string(p.port())));
    }
  }
  const bool none = corev1::Endpoints(o).subsets().empty();
  return row(name(o), none ? std::string(kNone) : first_few(std::move(all)), age(o, now));
}

Cells endpoint_slice(const Value& o, WallTime now) {
  const api::discoveryv1::EndpointSlice slice(o);
  std::vector<std::string> ports, addresses;
  for (const auto p : slice.ports())
    ports.push_back(p.has_port()   ? to_string(p.port())
                    : p.has_name() ? std::string(p.name())
                                   : "*");
  for (const auto endpoint : slice.endpoints()) {
    for (const auto& address : endpoint.addresses()) addresses.push_back(address);
  }
  return row(name(o), slice.address_type().str(), text_or(first_few(std::move(ports)), kUnset),
             text_or(first_few(std::move(addresses)), kUnset), age(o, now));
}

// Rules without a host count among those that are not shown.
std::string ingress_hosts(api::ListView<networkingv1::IngressRule> rules) {
  constexpr std::size_t kShown = 3;
  std::vector<std::string> hosts;
  for (const auto rule : rules) {
    if (hosts.size() == kShown) {
      hosts.resize(rules.size());
      break;
    }
    if (!rule.host().empty()) hosts.push_back(rule.host());
  }
  return text_or(first_few(std::move(hosts), kShown), "*");
}

Cells ingress(const Value& o, WallTime now) {
  const networkingv1::Ingress ingress(o);
  const std::vector<std::string> standard = {"80", "443"};
  std::vector<std::string> ports = host_ports(ingress.status(), standard);
  if (ports.empty()) ports = standard;
  return row(name(o), or_none(ingress.spec().ingress_class_name()),
             ingress_hosts(ingress.spec().rules()), load_balancer_addresses(ingress.status()),
             ingress.spec().tls().empty() ? ports[0] : join(ports, ", "), age(o, now));
}

Cells ingress_class(const Value& o, WallTime now) {
  const auto spec = networkingv1::IngressClass(o).spec();
  std::string parameters(kNone);
  if (const auto p = spec.parameters(); p.is_set()) {
    parameters = p.kind() + (p.api_group().empty() ? "" : ".") + p.api_group() + "/" + p.name();
  }
  const bool is_default =
      api::is_default_class(api::object_meta(o), api::kDefaultIngressClassAnnotations);
  return row(name(o) + (is_default ? " (default)" : ""), spec.controller(), std::move(parameters),
             age(o, now));
}

Cells network_policy(const Value& o, WallTime now) {
  return row(name(o), label_selector(networkingv1::NetworkPolicy(o).spec().pod_selector()),
             age(o, now));
}

Cells service_cidr(const Value& o, WallTime now) {
  return row(name(o), join(api::to_vector(networkingv1::ServiceCIDR(o).spec().cidrs()), ","),
             age(o, now));
}

Cells ip_address(const Value& o, WallTime) {
  const auto ref = networkingv1::IPAddress(o).spec().parent_ref();
  std::string parent = ref.resource();
  if (!ref.group().empty()) parent += "." + ref.group();
  if (!ref.namespace_().empty()) parent += "/" + ref.namespace_();
  if (!ref.name().empty()) parent += "/" + ref.name();
  return row(name(o), or_none(parent));
}

}  // namespace

constexpr KindPrinters kNetworkKinds = {
    {"Service", service},
    {"Ingress", ingress},
    {"IngressClass", ingress_class},
    {"Endpoints", endpoints},
    {"NetworkPolicy", network_policy},
    {"EndpointSlice", endpoint_slice},
    {"ServiceCIDR", service_cidr},
    {"IPAddress", ip_address},
};

}  // namespace skiff::apiserver::print
