// Validates Services and their endpoints.
#include <set>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/views/discovery.hpp"
#include "skiff/lib/base/text.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

constexpr std::int64_t kMaxAffinitySeconds = 86400;
constexpr std::size_t kMaxEndpoints = 1000;
constexpr std::size_t kMaxEndpointPorts = 20000;
constexpr std::size_t kMaxEndpointAddresses = 100;

using corev1::ServiceType;

bool is_headless(corev1::ServiceSpec spec) { return spec.cluster_ip() == "None"; }

void validate_service_port(FieldErrors& errors, const Path& path, corev1::ServicePort port,
                           bool name_required, std::set<std::string_view>& names) {
  if (name_required && port.name().empty()) {
    errors.required(child(path, "name"));
  } else if (!port.name().empty()) {
    check_text(errors, child(path, "name"), port.name(), dns1123_label_errors);
    if (!names.insert(port.name()).second) errors.duplicate(child(path, "name"), port.name());
  }
  check_port_number(errors, child(path, "port"), port.port());
  check_port_number_or_name(errors, child(path, "targetPort"), port.target_port());
  if (port.has_app_protocol())
    check_text(errors, child(path, "appProtocol"), port.app_protocol(), label_key_errors);
}

void validate_service_ports(FieldErrors& errors, corev1::ServiceSpec spec) {
  const auto ports = spec.ports();
  if (ports.empty() && !is_headless(spec) && spec.type() != ServiceType::kExternalName)
    errors.required("spec.ports");
  std::set<std::string_view> names;
  std::set<std::string> used, node_ports;
  for (const auto& [here, port] : elements("spec.ports", ports)) {
    validate_service_port(errors, here, port, ports.size() > 1, names);
    const auto& protocol = port.protocol().str();
    if (spec.type() == ServiceType::kClusterIP && port.node_port() != 0)
      errors.forbidden(child(here, "nodePort"), "may not be used when `type` is 'ClusterIP'");
    if (!used.insert(fmt::format("{}/{}", protocol, port.port())).second) {
      Document<corev1::ServicePort> identity;
      identity.edit().set_port(port.port()).set_protocol(port.protocol());
      errors.duplicate(here, identity.json());
    }
    if (port.node_port() == 0) continue;
    check_port_number(errors, child(here, "nodePort"), port.node_port());
    if (!node_ports.insert(fmt::format("{}/{}", protocol, port.node_port())).second)
      errors.duplicate(child(here, "nodePort"), port.node_port());
  }
}

void validate_cluster_ip_families(FieldErrors& errors, ListView<std::string> ips,
                                  ListView<std::string> families) {
  std::vector<AddressFamily> seen;
  for (const auto& ip : ips) {
    const AddressFamily family = address_family(ip);
    if (family == AddressFamily::none) return;  // "None", or already reported
    const std::size_t index = seen.size();
    const bool v6 = family == AddressFamily::v6;
    if (index < families.size() && (families[index] == "IPv6") != v6) {
      errors.invalid(at("spec.clusterIPs", index), ip,
                     fmt::format("expected an {} value as indicated by `ipFamilies[{}]`",
                                 v6 ? "IPv4" : "IPv6", index));
    }
    seen.push_back(family);
  }
  if (seen.size() == 2 && seen[0] == seen[1])
    errors.invalid("spec.clusterIPs", ips.json(),
                   "may specify no more than one IP for each IP family");
}

void validate_cluster_ips(FieldErrors& errors, corev1::ServiceSpec spec) {
  const auto ips = spec.cluster_ips();
  const ServiceType type = spec.type();
  const auto& primary = spec.cluster_ip();
  if (type == ServiceType::kExternalName)
    return forbid_fields(errors, "spec", "may not be set for ExternalName services",
                         {{"clusterIPs", !ips.empty() || !primary.empty()},
                          {"ipFamilies", spec.ip_families().is_set()},
                          {"ipFamilyPolicy", spec.has_ip_family_policy()}});
  if (is_headless(spec) && (type == ServiceType::kNodePort || type == ServiceType::kLoadBalancer))
    errors.invalid("spec.clusterIPs[0]", "None",
                   "may not be set to 'None' for " + type.str() + " services");
  if (!primary.empty() && primary != "None" && ips.empty())
    check_text(errors, "spec.clusterIP", primary, ip_errors);
  if (!ips.empty() && ips[0] != primary)
    errors.invalid("spec.clusterIPs", ips.json(), "first value must match `clusterIP`");
  if (ips.size() > 2) errors.invalid("spec.clusterIPs", ips.json(), "may only hold up to 2 values");
  for (const auto& [here, ip] : elements("spec.clusterIPs", ips)) {
    if (ip != "None")
      check_text(errors, here, ip, ip_errors);
    else if (ips.size() > 1)
      errors.invalid(here, ips.json(), "'None' must be the first and only value");
  }
  validate_cluster_ip_families(errors, ips, spec.ip_families());
}

void validate_service_affinity(FieldErrors& errors, corev1::ServiceSpec spec) {
  const Path here = "spec.sessionAffinityConfig";
  if (spec.session_affinity() == corev1::ServiceAffinity::kNone &&
      spec.has_session_affinity_config())
    errors.forbidden(here, "must not be set when session affinity is None");
  if (spec.session_affinity() != corev1::ServiceAffinity::kClientIP) return;
  const corev1::ClientIPConfig config = spec.session_affinity_config().client_ip();
  const Path path = here + ".clientIP.timeoutSeconds";
  if (!config.has_timeout_seconds())
    errors.required(path, "when session affinity type is ClientIP");
  else if (config.timeout_seconds() <= 0 || config.timeout_seconds() > kMaxAffinitySeconds)
    errors.invalid(path, config.timeout_seconds(), "must be greater than 0 and less than 86400");
}

void validate_external_name(FieldErrors& errors, corev1::ServiceSpec spec) {
  if (spec.type() != ServiceType::kExternalName) return;
  std::string_view name = spec.external_name();
  if (name.ends_with('.')) name.remove_suffix(1);
  check_required_text(errors, "spec.externalName", name, dns1123_subdomain_errors);
}

void validate_traffic(FieldErrors& errors, corev1::ServiceSpec spec) {
  const bool is_load_balancer = spec.type() == ServiceType::kLoadBalancer;
  const bool external = is_load_balancer || spec.type() == ServiceType::kNodePort ||
                        (spec.type() == ServiceType::kClusterIP && !spec.external_ips().empty());
  const auto policy = spec.external_traffic_policy();
  if (!policy.empty() && !external)
    errors.invalid("spec.externalTrafficPolicy", policy.str(),
                   "may only be set for externally-accessible services");
  const bool needs_health_check =
      is_load_balancer && policy == corev1::ServiceExternalTrafficPolicy::kLocal;
  if (spec.health_check_node_port() != 0 && !needs_health_check)
    errors.invalid("spec.healthCheckNodePort", spec.health_check_node_port(),
                   "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is "
                   "'Local'");
  if (spec.health_check_node_port() != 0)
    check_port_number(errors, "spec.healthCheckNodePort", spec.health_check_node_port());
  if (is_load_balancer) return;
  forbid_fields(errors, "spec", "may only be used when `type` is 'LoadBalancer'",
                {{"loadBalancerSourceRanges", !spec.load_balancer_source_ranges().empty()},
                 {"allocateLoadBalancerNodePorts", spec.has_allocate_load_balancer_node_ports()},
                 {"loadBalancerClass", spec.has_load_balancer_class()}});
}

void validate_addresses(FieldErrors& errors, corev1::ServiceSpec spec) {
  for (const auto& [here, ip] : elements("spec.externalIPs", spec.external_ips()))
    check_text(errors, here, ip, endpoint_ip_errors);
  for (const auto& [here, range] :
       elements("spec.loadBalancerSourceRanges", spec.load_balancer_source_ranges()))
    check_text(errors, here, trim(range), legacy_network_errors);
  const auto families = spec.ip_families();
  std::set<std::string_view> seen_families;
  for (std::size_t i = 0; i < families.size(); ++i) {
    check_one_of(errors, at("spec.ipFamilies", i), families[i], {"IPv4", "IPv6"});
    if (!seen_families.insert(families[i]).second)
      errors.duplicate(at("spec.ipFamilies", i), families[i]);
  }
}

void validate_service_annotations(FieldErrors& errors, corev1::Service service) {
  constexpr std::string_view kMode = "service.kubernetes.io/topology-mode";
  constexpr std::string_view kHints = "service.kubernetes.io/topology-aware-hints";
  constexpr std::string_view kRanges = "service.beta.kubernetes.io/load-balancer-source-ranges";
  const auto annotations = service.metadata().annotations();
  if (annotations.contains(kMode) && annotations.contains(kHints) &&
      annotations[kMode] != annotations[kHints])
    errors.invalid(key("metadata.annotations", kMode), annotations[kMode],
                   "must match the annotation " + std::string(kHints));
  if (!annotations.contains(kRanges) || !service.spec().load_balancer_source_ranges().empty())
    return;
  const Path path = key("metadata.annotations", kRanges);
  if (service.spec().type() != corev1::ServiceType::kLoadBalancer)
    errors.forbidden(path, "may only be used when `type` is 'LoadBalancer'");
  for (std::string_view rest = trim(annotations[kRanges]); !rest.empty();)
    check_text(errors, path, trim(next_token(rest, ',')), legacy_network_errors);
}

void check_service_update(FieldErrors& errors, corev1::ServiceSpec now,
                          corev1::ServiceSpec before) {
  if (now.health_check_node_port() != 0 && before.health_check_node_port() != 0 &&
      now.health_check_node_port() != before.health_check_node_port())
    errors.forbidden("spec.healthCheckNodePort", kImmutable);
  if (now.type() == ServiceType::kExternalName || before.type() == ServiceType::kExternalName)
    return;
  if (before.cluster_ip().empty()) return;
  if (now.cluster_ip().empty())
    return errors.required("spec.clusterIPs[0]", "primary clusterIP can not be unset");
  const auto ips = now.cluster_ips(), old_ips = before.cluster_ips();
  if (now.cluster_ip() != before.cluster_ip())
    errors.invalid("spec.clusterIPs[0]", ips.json(), "may not change once set");
  if (is_headless(now)) return;
  if (ips.size() > 1 && old_ips.size() > 1 && ips[1] != old_ips[1])
    errors.invalid("spec.clusterIPs[1]", ips.json(), "may not change once set");
  const auto families = now.ip_families(), old_families = before.ip_families();
  if (!old_families.empty() && (families.empty() || families[0] != old_families[0]))
    errors.invalid("spec.ipFamilies[0]", families.json(), "may not change once set");
}

void check_service(const Subject& s) {
  const corev1::Service service(s.doc);
  const corev1::ServiceSpec spec = service.spec(), before = corev1::Service(s.before()).spec();
  validate_service_ports(s.errors, spec);
  validate_cluster_ips(s.errors, spec);
  validate_labels(s.errors, "spec.selector", spec.selector());
  validate_service_affinity(s.errors, spec);
  validate_external_name(s.errors, spec);
  validate_traffic(s.errors, spec);
  validate_addresses(s.errors, spec);
  validate_service_annotations(s.errors, service);
  if (s.old) check_service_update(s.errors, spec, before);
  if (spec.type() != ServiceType::kLoadBalancer || before.type() != ServiceType::kLoadBalancer)
    return;
  if (spec.has_load_balancer_class() != before.has_load_balancer_class() ||
      spec.load_balancer_class() != before.load_balancer_class())
    s.errors.invalid("spec.loadBalancerClass", as_encoded(spec, spec.load_balancer_class()),
                     "may not change once set");
}

void check_traffic_distribution(const Subject& s) {
  const auto distribution = corev1::Service(s.doc).spec().traffic_distribution();
  using Distribution = corev1::TrafficDistribution;
  if ((distribution == Distribution::kPreferSameZone ||
       distribution == Distribution::kPreferSameNode) &&
      !feature_enabled("PreferSameTrafficDistribution"))
    s.errors.not_supported("spec.trafficDistribution", distribution.str(), {"PreferClose"});
}

void check_kubelet_port_is_private(const Subject& s) {
  constexpr std::int64_t kKubeletPort = 10250;
  const corev1::ServiceSpec spec = corev1::Service(s.doc).spec();
  if (spec.type() != ServiceType::kLoadBalancer) return;
  for (const auto& [here, port] : elements("spec.ports", spec.ports()))
    if (port.port() == kKubeletPort)
      s.errors.invalid(here, port.port(),
                       "may not expose port 10250 externally since it is used by kubelet");
}

void check_service_status(const Subject& s) {
  const corev1::Service service(s.doc);
  const Path path = "status.loadBalancer.ingress";
  const auto list = service.status().load_balancer().ingress();
  if (!list.empty() && service.spec().type() != corev1::ServiceType::kLoadBalancer)
    return s.errors.forbidden(path, "may only be used when `spec.type` is 'LoadBalancer'");
  for (std::size_t i = 0; i < list.size(); ++i) {
    const Path here = at(path, i);
    if (!list[i].ip().empty())
      check_text(s.errors, child(here, "ip"), list[i].ip(), ip_errors);
    else if (list[i].has_ip_mode())
      s.errors.forbidden(child(here, "ipMode"), "may not be specified when `ip` is not set");
    check_optional_text(s.errors, child(here, "hostname"), list[i].hostname(), host_name_errors);
  }
}

// --- endpoints ---

void validate_endpoint_port(FieldErrors& errors, const Path& path, corev1::EndpointPort port,
                            bool name_required) {
  if (name_required && port.name().empty())
    errors.required(child(path, "name"));
  else if (!port.name().empty())
    check_text(errors, child(path, "name"), port.name(), dns1123_label_errors);
  check_port_number(errors, child(path, "port"), port.port());
  if (port.has_app_protocol())
    check_text(errors, child(path, "appProtocol"), port.app_protocol(), label_key_errors);
}

void validate_endpoint_addresses(FieldErrors& errors, Elements<corev1::EndpointAddress> addresses) {
  for (const auto& [path, address] : addresses) {
    check_text(errors, child(path, "ip"), address.ip(), endpoint_ip_errors);
    check_optional_text(errors, child(path, "hostname"), address.hostname(), dns1123_label_errors);
  }
}

void check_endpoints(const Subject& s) {
  for (const auto& [here, subset] : elements("subsets", corev1::Endpoints(s.doc).subsets())) {
    if (subset.addresses().empty() && subset.not_ready_addresses().empty())
      s.errors.required(here, "must specify `addresses` or `notReadyAddresses`");
    validate_endpoint_addresses(s.errors, elements(here, "addresses", subset.addresses()));
    validate_endpoint_addresses(s.errors,
                                elements(here, "notReadyAddresses", subset.not_ready_addresses()));
    for (const auto& [path, port] : elements(here, "ports", subset.ports()))
      validate_endpoint_port(s.errors, path, port, subset.ports().size() > 1);
  }
}

void validate_slice_address(FieldErrors& errors, const Path& path, const String& address,
                            discoveryv1::AddressType type) {
  if (type == discoveryv1::AddressType::kFQDN) {
    std::string_view name = address;
    if (name.ends_with('.')) name.remove_suffix(1);
    add_errors(errors, path, address, dns1123_subdomain_errors(name));
    if (name.find('.') == std::string_view::npos)
      errors.invalid(path, address, "should be a domain with at least two segments");
    return;
  }
  const AddressFamily family = address_family(address);
  if (type == discoveryv1::AddressType::kIPv4 && family != AddressFamily::v4)
    errors.invalid(path, address, "must be an IPv4 address");
  else if (type == discoveryv1::AddressType::kIPv6 && family != AddressFamily::v6)
    errors.invalid(path, address, "must be an IPv6 address");
  else if (family != AddressFamily::none)
    check_text(errors, path, address, endpoint_ip_errors);
}

void validate_slice_endpoint(FieldErrors& errors, const Path& path, discoveryv1::Endpoint endpoint,
                             discoveryv1::AddressType type) {
  const Path list = child(path, "addresses");
  if (endpoint.addresses().empty()) errors.required(list, "must contain at least 1 address");
  check_max_items(errors, list, endpoint.addresses(), kMaxEndpointAddresses);
  for (const auto& [here, address] : elements(list, endpoint.addresses()))
    validate_slice_address(errors, here, address, type);
  if (endpoint.has_hostname())
    check_text(errors, child(path, "hostname"), endpoint.hostname(), dns1123_label_errors);
  if (endpoint.has_node_name())
    check_text(errors, child(path, "nodeName"), endpoint.node_name(), dns1123_subdomain_errors);
}

void check_endpoint_slice(const Subject& s) {
  const discoveryv1::EndpointSlice slice(s.doc);
  check_max_items(s.errors, "endpoints", slice.endpoints(), kMaxEndpoints);
  for (const auto& [here, endpoint] : elements("endpoints", slice.endpoints()))
    validate_slice_endpoint(s.errors, here, endpoint, slice.address_type());
  check_max_items(s.errors, "ports", slice.ports(), kMaxEndpointPorts);
  std::set<std::string_view> names;
  for (const auto& [here, port] : elements("ports", slice.ports())) {
    check_optional_text(s.errors, child(here, "name"), port.name(), dns1123_label_errors);
    if (!names.insert(port.name()).second) s.errors.duplicate(child(here, "name"), port.name());
  }
}

}  // namespace

const KindRules kServiceRules = {
    {"io.k8s.api.core.v1.Service", check_service},
    {"io.k8s.api.core.v1.Service", check_traffic_distribution},
    {"io.k8s.api.core.v1.Service", check_kubelet_port_is_private, false, Releases::until(32)},
    {"io.k8s.api.core.v1.Service", check_service_status, true},
    {"io.k8s.api.core.v1.Endpoints", check_endpoints},
    {"io.k8s.api.discovery.v1.EndpointSlice", check_endpoint_slice},
};

}  // namespace skiff::api
