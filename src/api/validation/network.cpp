// Validates the kinds of networking.k8s.io.
#include <algorithm>

#include "skiff/api/views/networking.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void validate_backend(FieldErrors& errors, const Path& path, networkingv1::IngressBackend backend) {
  if (backend.has_service() && backend.has_resource())
    return errors.invalid(path, "", "cannot set both resource and service backends");
  if (const auto resource = backend.resource(); resource.is_set()) {
    check_text(errors, child(path, "resource.kind"), resource.kind(), path_segment_errors);
    check_text(errors, child(path, "resource.name"), resource.name(), path_segment_errors);
    if (resource.has_api_group())
      check_text(errors, child(path, "resource.apiGroup"), resource.api_group(),
                 dns1123_subdomain_errors);
    return;
  }
  const networkingv1::IngressServiceBackend service = backend.service();
  if (!service.is_set()) return errors.required(path, "resource or service backend is required");
  check_optional_text(errors, child(path, "service.name"), service.name(), service_name_errors);
  const networkingv1::ServiceBackendPort port = service.port();
  if (!port.name().empty() && port.number() != 0)
    errors.invalid(path, service.json(), "cannot set both port name & port number");
  else if (!port.name().empty())
    check_text(errors, child(path, "service.port.name"), port.name(), port_name_errors);
  else if (port.number() == 0)
    errors.required(path, "port name or number is required");
  else
    check_port_number(errors, child(path, "service.port.number"), port.number());
}

void validate_ingress_path(FieldErrors& errors, const Path& path,
                           networkingv1::HTTPIngressPath entry) {
  using networkingv1::PathType;
  const PathType type = entry.path_type();
  const auto& text = entry.path();
  const auto reject = [&](std::string_view detail) {
    errors.invalid(child(path, "path"), as_encoded(entry, entry.path()), std::string(detail));
  };
  if (type == PathType::kExact || type == PathType::kPrefix) {
    if (!text.starts_with('/')) {
      reject("must be an absolute path");
    } else {
      for (const char* bad : {"//", "/./", "/../", "%2f", "%2F"})
        if (text.find(bad) != std::string::npos)
          reject(std::string("must not contain '") + bad + "'");
      for (const char* bad : {"/..", "/."})
        if (text.ends_with(bad)) reject(std::string("cannot end with '") + bad + "'");
    }
  } else if (type == PathType::kImplementationSpecific && !text.empty() && !text.starts_with('/')) {
    reject("must be an absolute path");
  }
  validate_backend(errors, child(path, "backend"), entry.backend());
}

ErrorMessages host_pattern_errors(std::string_view text) {
  return text.find('*') == std::string_view::npos ? dns1123_subdomain_errors(text)
                                                  : wildcard_subdomain_errors(text);
}

void validate_host(FieldErrors& errors, const Path& path, std::string_view host) {
  if (host.empty()) return;
  const bool wildcard = host.find('*') != std::string::npos;
  check_text(errors, path, host, wildcard ? wildcard_subdomain_errors : host_name_errors);
}

void check_ingress(const Subject& s) {
  const networkingv1::Ingress ingress(s.doc);
  const networkingv1::IngressSpec spec = ingress.spec();
  if (spec.rules().empty() && !spec.has_default_backend())
    s.errors.invalid("spec", spec.json(), "either `defaultBackend` or `rules` must be specified");
  if (spec.has_default_backend())
    validate_backend(s.errors, "spec.defaultBackend", spec.default_backend());
  for (const auto& [here, rule] : elements("spec.rules", spec.rules())) {
    validate_host(s.errors, child(here, "host"), rule.host());
    for (const auto& [path, entry] : elements(here, "http.paths", rule.http().paths()))
      validate_ingress_path(s.errors, path, entry);
  }
  for (const auto& [here, tls] : elements("spec.tls", spec.tls())) {
    for (const auto& [path, host] : elements(here, "hosts", tls.hosts()))
      check_text(s.errors, path, host, host_pattern_errors);
    check_optional_text(s.errors, child(here, "secretName"), tls.secret_name(),
                        dns1123_subdomain_errors);
  }
  if (!spec.has_ingress_class_name()) return;
  check_text(s.errors, "spec.ingressClassName", spec.ingress_class_name(),
             dns1123_subdomain_errors);
  constexpr const char* kClass = "kubernetes.io/ingress.class";
  const auto annotations = ingress.annotations();
  if (!s.old && annotations.contains(kClass) && annotations[kClass] != spec.ingress_class_name())
    s.errors.invalid("annotations.kubernetes.io/ingress.class", annotations[kClass],
                     "must match `ingressClassName` when both are specified");
}

void validate_ip_block(FieldErrors& errors, const Path& path, networkingv1::IPBlock block) {
  if (block.cidr().empty()) return;  // the schema requires it
  check_text(errors, child(path, "cidr"), block.cidr(), legacy_network_errors);
  if (!cidr_errors(block.cidr()).empty()) return;
  for (const auto& [here, except] : elements(path, "except", block.except())) {
    check_text(errors, here, except, legacy_network_errors);
    if (cidr_errors(except).empty() && !is_strict_subnet(except, block.cidr()))
      errors.invalid(here, except, "must be a strict subset of `cidr`");
  }
}

void validate_peers(FieldErrors& errors, Elements<networkingv1::NetworkPolicyPeer> peers) {
  for (const auto& [here, peer] : peers) {
    const bool has_selector = peer.has_pod_selector() || peer.has_namespace_selector();
    if (peer.has_ip_block()) validate_ip_block(errors, child(here, "ipBlock"), peer.ip_block());
    if (!has_selector && !peer.has_ip_block())
      errors.required(here, "must specify a peer");
    else if (has_selector && peer.has_ip_block())
      errors.forbidden(here, "may not specify both ipBlock and another peer");
  }
}

void validate_policy_ports(FieldErrors& errors, Elements<networkingv1::NetworkPolicyPort> ports) {
  for (const auto& [here, entry] : ports) {
    const Value& port = entry.port();
    if (entry.has_port()) check_port_number_or_name(errors, child(here, "port"), port);
    if (!entry.has_end_port()) continue;
    if (!entry.has_port())
      errors.required(child(here, "port"), "must be specified when `endPort` is specified");
    else if (port.is_string())
      errors.invalid(child(here, "port"), port, "must be an integer when `endPort` is specified");
    else if (entry.end_port() < port.as_int())
      errors.invalid(child(here, "endPort"), entry.end_port(),
                     "must be greater than or equal to `port`");
    check_port_number(errors, child(here, "endPort"), entry.end_port());
  }
}

void check_network_policy(const Subject& s) {
  const networkingv1::NetworkPolicySpec spec = networkingv1::NetworkPolicy(s.doc).spec();
  for (const auto& [here, rule] : elements("spec.ingress", spec.ingress())) {
    validate_policy_ports(s.errors, elements(here, "ports", rule.ports()));
    validate_peers(s.errors, elements(here, "from", rule.from()));
  }
  for (const auto& [here, rule] : elements("spec.egress", spec.egress())) {
    validate_policy_ports(s.errors, elements(here, "ports", rule.ports()));
    validate_peers(s.errors, elements(here, "to", rule.to()));
  }
  if (spec.policy_types().size() > 2)
    s.errors.invalid("spec.policyTypes", spec.policy_types().json(),
                     "may not specify more than two policyTypes");
}

void check_ingress_class(const Subject& s) {
  constexpr std::size_t kMaxControllerLength = 250;
  const networkingv1::IngressClassSpec spec = networkingv1::IngressClass(s.doc).spec();
  check_required_text(s.errors, "spec.controller", spec.controller(), domain_prefixed_path_errors);
  check_max_bytes(s.errors, "spec.controller", spec.controller(), kMaxControllerLength);
  if (s.old && spec.controller() != networkingv1::IngressClass(*s.old).spec().controller())
    s.errors.invalid("spec.controller", as_encoded(spec, spec.controller()), kImmutable);
}

void check_ip_address(const Subject& s) {
  const networkingv1::IPAddress address(s.doc);
  for (const std::string& message : canonical_ip_errors(address.name()))
    s.errors.invalid("metadata.name", as_encoded(address.metadata(), address.name()), message);
  if (!address.spec().has_parent_ref()) s.errors.required("spec.parentRef");
}

void check_service_cidr(const Subject& s) {
  const auto cidrs = networkingv1::ServiceCIDR(s.doc).spec().cidrs();
  if (cidrs.empty()) s.errors.required("spec.cidrs", "at least one CIDR required");
  if (cidrs.size() > 2)
    s.errors.invalid("spec.cidrs", cidrs.json(), "may only hold up to 2 values");
  for (const auto& [here, cidr] : elements("spec.cidrs", cidrs)) {
    check_text(s.errors, here, cidr, network_errors);
    if (const auto range = Prefix::parse(cidr); range && range->to_string() != cidr)
      s.errors.invalid(here, cidr, "must be in canonical form (\"" + range->to_string() + "\")");
  }
  const auto is_ipv6 = [&](std::size_t i) { return cidrs[i].find(':') != std::string::npos; };
  if (cidrs.size() == 2 && is_ipv6(0) == is_ipv6(1))
    s.errors.invalid("spec.cidrs", cidrs.json(),
                     "may specify no more than one CIDR for each IP family");
  // A range of the other family may be added.
  const auto before = networkingv1::ServiceCIDR(s.before()).spec().cidrs();
  if (std::ranges::mismatch(before, cidrs).in1 != before.end())
    s.errors.invalid("spec.cidrs", cidrs.json(), kImmutable);
}

}  // namespace

const KindRules kNetworkRules = {
    {"io.k8s.api.networking.v1.Ingress", check_ingress},
    {"io.k8s.api.networking.v1.NetworkPolicy", check_network_policy},
    {"io.k8s.api.networking.v1.IngressClass", check_ingress_class},
    {"io.k8s.api.networking.v1.IPAddress", check_ip_address},
    {"io.k8s.api.networking.v1.ServiceCIDR", check_service_cidr},
};

}  // namespace skiff::api
