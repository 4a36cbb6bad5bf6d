// Validates the kinds of networking.k8s.io.
#include <algorithm>
#include "validation/validation.hpp"

namespace skiff::api {
namespace {

void validate_backend(FieldErrors& errors, const Path& here, const Value& backend) {
  const Value& service = backend["service"];
  const Value& resource = backend["resource"];
  if (service.is_object() && resource.is_object())
    return errors.invalid(here, "", "cannot set both resource and service backends");
  if (resource.is_object()) {
    for (const char* field : {"kind", "name"})
      check_text(errors, child(child(here, "resource"), field), resource[field],
                 path_segment_errors);
    if (resource.has("apiGroup"))
      check_text(errors, child(here, "resource.apiGroup"), resource["apiGroup"],
                 dns1123_subdomain_errors);
    return;
  }
  const Path path = child(here, "service");
  if (!service.is_object()) return errors.required(here, "resource or service backend is required");
  if (!service["name"].as_string().empty())
    check_text(errors, child(path, "name"), service["name"], dns1123_label_errors);
  const Value& port = service["port"];
  const std::string& name = port["name"].as_string();
  std::int64_t number = port["number"].as_int();
  if (!name.empty() && number != 0)
    errors.invalid(here, service, "cannot set both port name & port number");
  else if (!name.empty())
    add_error(errors, child(path, "port.name"), port["name"], port_name_errors(name));
  else if (number == 0)
    errors.required(here, "port name or number is required");
  else
    add_error(errors, child(path, "port.number"), port["number"], port_number_errors(number));
}

void validate_ingress_path(FieldErrors& errors, const Path& here, const Value& p) {
  const std::string& type = p["pathType"].as_string();
  const Value& path = p["path"];
  const std::string& text = path.as_string();
  if (type == "Exact" || type == "Prefix") {
    if (!text.starts_with('/')) {
      errors.invalid(child(here, "path"), path, "must be an absolute path");
    } else {
      for (const char* bad : {"//", "/./", "/../", "%2f", "%2F"})
        if (text.find(bad) != std::string::npos)
          errors.invalid(child(here, "path"), path, std::string("must not contain '") + bad + "'");
      for (const char* bad : {"/..", "/."})
        if (text.ends_with(bad))
          errors.invalid(child(here, "path"), path, std::string("cannot end with '") + bad + "'");
    }
  } else if (type == "ImplementationSpecific" && !text.empty() && !text.starts_with('/')) {
    errors.invalid(child(here, "path"), path, "must be an absolute path");
  }
  validate_backend(errors, child(here, "backend"), p["backend"]);
}

ErrorMessages host_pattern_errors(std::string_view text) {
  return text.find('*') == std::string_view::npos ? dns1123_subdomain_errors(text)
                                                  : wildcard_subdomain_errors(text);
}

void validate_host(FieldErrors& errors, const Path& path, const Value& host) {
  const std::string& text = host.as_string();
  if (text.empty()) return;
  const bool wildcard = text.find('*') != std::string::npos;
  check_text(errors, path, host, wildcard ? wildcard_subdomain_errors : host_name_errors);
}

void check_ingress(const Subject& s) {
  const Value& spec = s.doc["spec"];
  if (spec["rules"].empty() && !spec["defaultBackend"].is_object())
    s.errors.invalid("spec", spec, "either `defaultBackend` or `rules` must be specified");
  if (spec["defaultBackend"].is_object())
    validate_backend(s.errors, "spec.defaultBackend", spec["defaultBackend"]);
  std::size_t i = 0, paths = 0;
  for (const Value& rule : spec["rules"].items()) {
    Path here = at("spec.rules", i++);
    paths += rule["http"]["paths"].size();
    validate_host(s.errors, child(here, "host"), rule["host"]);
    std::size_t j = 0;
    for (const Value& p : rule["http"]["paths"].items())
      validate_ingress_path(s.errors, at(child(here, "http.paths"), j++), p);
  }
  // Each path's route has a copy of it, on every node.
  constexpr const char* kRewriteTarget = "nginx.ingress.kubernetes.io/rewrite-target";
  constexpr std::size_t kMaxRewriteBytes = 4U << 20U;
  if (paths * s.doc["metadata"]["annotations"][kRewriteTarget].as_string().size() >
      kMaxRewriteBytes)
    s.errors.too_long(key("metadata.annotations", kRewriteTarget), kMaxRewriteBytes / paths);
  i = 0;
  for (const Value& tls : spec["tls"].items()) {
    Path here = at("spec.tls", i++);
    std::size_t j = 0;
    for (const Value& host : tls["hosts"].items())
      check_text(s.errors, at(child(here, "hosts"), j++), host, host_pattern_errors);
    if (!tls["secretName"].as_string().empty())
      check_text(s.errors, child(here, "secretName"), tls["secretName"], dns1123_subdomain_errors);
  }
  const Value& name = spec["ingressClassName"];
  if (name.is_null()) return;
  check_text(s.errors, "spec.ingressClassName", name, dns1123_subdomain_errors);
  const Value& annotated = s.doc["metadata"]["annotations"]["kubernetes.io/ingress.class"];
  if (!s.old && !annotated.is_null() && annotated != name)
    s.errors.invalid("annotations.kubernetes.io/ingress.class", annotated,
                     "must match `ingressClassName` when both are specified");
}

void validate_ip_block(FieldErrors& errors, const Path& here, const Value& block) {
  const std::string& cidr = block["cidr"].as_string();
  if (cidr.empty()) return;  // the schema requires it
  check_text(errors, child(here, "cidr"), block["cidr"], network_errors);
  if (!cidr_errors(cidr).empty()) return;
  std::size_t index = 0;
  for (const Value& except : block["except"].items()) {
    const Path path = at(child(here, "except"), index++);
    check_text(errors, path, except, network_errors);
    if (cidr_errors(except.as_string()).empty() && !is_strict_subnet(except.as_string(), cidr))
      errors.invalid(path, except, "must be a strict subset of `cidr`");
  }
}

void validate_peers(FieldErrors& errors, const Path& path, const Value& peers) {
  std::size_t index = 0;
  for (const Value& peer : peers.items()) {
    Path here = at(path, index++);
    bool selects = peer["podSelector"].is_object() || peer["namespaceSelector"].is_object();
    bool block = peer["ipBlock"].is_object();
    if (block) validate_ip_block(errors, child(here, "ipBlock"), peer["ipBlock"]);
    if (!selects && !block)
      errors.required(here, "must specify a peer");
    else if (selects && block)
      errors.forbidden(here, "may not specify both ipBlock and another peer");
  }
}

void validate_policy_ports(FieldErrors& errors, const Path& path, const Value& ports) {
  std::size_t index = 0;
  for (const Value& p : ports.items()) {
    Path here = at(path, index++);
    const Value& port = p["port"];
    const Value& end = p["endPort"];
    if (port.is_int())
      add_error(errors, child(here, "port"), port, port_number_errors(port.as_int()));
    else if (port.is_string())
      add_error(errors, child(here, "port"), port, port_name_errors(port.as_string()));
    if (end.is_null()) continue;
    if (port.is_null())
      errors.required(child(here, "port"), "must be specified when `endPort` is specified");
    else if (port.is_string())
      errors.invalid(child(here, "port"), port, "must be an integer when `endPort` is specified");
    else if (end.as_int() < port.as_int())
      errors.invalid(child(here, "endPort"), end, "must be greater than or equal to `port`");
    add_error(errors, child(here, "endPort"), end, port_number_errors(end.as_int()));
  }
}

void check_network_policy(const Subject& s) {
  const Value& spec = s.doc["spec"];
  struct Direction {
    const char* rules;
    const char* peers;
  };
  for (Direction d : {Direction{"ingress", "from"}, Direction{"egress", "to"}}) {
    std::size_t index = 0;
    for (const Value& rule : spec[d.rules].items()) {
      Path here = at(child("spec", d.rules), index++);
      validate_policy_ports(s.errors, child(here, "ports"), rule["ports"]);
      validate_peers(s.errors, child(here, d.peers), rule[d.peers]);
    }
  }
  if (spec["policyTypes"].size() > 2)
    s.errors.invalid("spec.policyTypes", spec["policyTypes"],
                     "may not specify more than two policyTypes");
}

void check_ingress_class(const Subject& s) {
  const Value& controller = s.doc["spec"]["controller"];
  constexpr std::size_t kMaxController = 250;
  check_required_text(s.errors, "spec.controller", controller, domain_prefixed_path_errors);
  check_max_bytes(s.errors, "spec.controller", controller.as_string(), kMaxController);
  if (s.old)
    check_immutable(s.errors, "spec.controller", controller, s.before()["spec"]["controller"]);
}

void check_ip_address(const Subject& s) {
  const Value& name = s.doc["metadata"]["name"];
  check_text(s.errors, "metadata.name", name, ip_errors);
  if (!s.doc["spec"]["parentRef"].is_object()) s.errors.required("spec.parentRef");
}

void check_service_cidr(const Subject& s) {
  const Value& cidrs = s.doc["spec"]["cidrs"];
  if (cidrs.empty()) s.errors.required("spec.cidrs", "at least one CIDR required");
  if (cidrs.size() > 2) s.errors.invalid("spec.cidrs", cidrs, "may only hold up to 2 values");
  std::size_t index = 0;
  for (const Value& cidr : cidrs.items())
    check_text(s.errors, at("spec.cidrs", index++), cidr, network_errors);
  const auto is_ipv6 = [&](std::size_t i) {
    return cidrs[i].as_string().find(':') != std::string::npos;
  };
  if (cidrs.size() == 2 && is_ipv6(0) == is_ipv6(1))
    s.errors.invalid("spec.cidrs", cidrs, "may specify no more than one CIDR for each IP family");
  // A range of the other family may be added.
  const auto before = s.before()["spec"]["cidrs"].items();
  if (std::ranges::mismatch(before, cidrs.items()).in1 != before.end())
    s.errors.invalid("spec.cidrs", cidrs, std::string(kImmutable));
}

constexpr KindRule kNetworkRules[] = {
    {"io.k8s.api.networking.v1.Ingress", check_ingress},
    {"io.k8s.api.networking.v1.NetworkPolicy", check_network_policy},
    {"io.k8s.api.networking.v1.IngressClass", check_ingress_class},
    {"io.k8s.api.networking.v1.IPAddress", check_ip_address},
    {"io.k8s.api.networking.v1.ServiceCIDR", check_service_cidr},
};

}  // namespace

std::span<const KindRule> network_rules() { return kNetworkRules; }

}  // namespace skiff::api
