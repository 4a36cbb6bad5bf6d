#include "plan.hpp"

#include <re2/re2.h>

#include <algorithm>

#include "namespace_budget.hpp"
#include "skiff/api/ingress_support.hpp"
#include "skiff/base/text.hpp"

namespace skiff::ingress {
namespace {

constexpr const char* kTraefikScheme = "traefik.ingress.kubernetes.io/service.serversscheme";
constexpr const char* kTraefikEntryPoints = "traefik.ingress.kubernetes.io/router.entrypoints";
constexpr const char* kTraefikTls = "traefik.ingress.kubernetes.io/router.tls";

std::string authority(const std::string& address, std::int64_t port) {
  const bool v6 = address.find(':') != std::string::npos;
  return (v6 ? "[" + address + "]" : address) + ":" + std::to_string(port);
}

// The name that the Service's port has in its slices; null when it has no such port.
const std::string* port_name(const Value& service, const std::string& wanted) {
  const std::optional<std::int64_t> number = parse_integer(wanted);
  for (const Value& port : service["spec"]["ports"].items()) {
    const std::string& name = port["name"].as_string();
    if (name == wanted || port["port"].as_int() == number) return &name;
  }
  return nullptr;
}

std::vector<WeightedBackend> backends_of(const Value& backend, const std::string& ns) {
  const Value& service = backend["service"];
  if (service.is_null()) return {};  // resource backends are not supported
  const Value& port = service["port"];
  const std::int64_t number = port["number"].as_int();
  const PoolSource pool{{ns, service["name"].as_string()},
                        number > 0 ? std::to_string(number) : port["name"].as_string()};
  WeightedBackend share;
  share.pool = pool.name();
  return {std::move(share)};
}

void rewrite(Route& route, const std::string& target) {
  if (api::is_prefix_rewrite(route.path, target)) {
    route.path.resize(route.path.size() - api::kPathRemainder.size());
    if (route.path.empty()) route.path = "/";
    route.rewrite = PathChange{true, target.substr(0, target.size() - 2)};
  } else if (!target.empty() && target.find('$') == std::string::npos) {
    route.rewrite = PathChange{false, target};
  }
}

void make_pattern(Route& route) {
  route.pattern = true;
  route.path = std::string(kPatternStart) + route.path + std::string(kPatternEnd);
}

// The controller that a refused path was written for may read it as a string prefix or a regular
// expression. Requests that match only in that way must not reach another route.
Route widest_match(Route route) {
  if (!re2::RE2(route.path, re2::RE2::Quiet).ok()) {
    route.path.resize(std::min(route.path.find_first_of("\\()[]{}*+?|^$"), route.path.size()));
  }
  make_pattern(route);
  return route;
}

// Traefik's entry points on k3s are "web" for HTTP and "websecure" for HTTPS.
std::vector<std::uint16_t> served_ports(const Value& annotations, const WebPorts& ports) {
  const std::string& entry_points = annotations[kTraefikEntryPoints].as_string();
  if (entry_points == "websecure" || annotations[kTraefikTls].as_string() == "true") {
    return {ports.https};
  }
  if (entry_points == "web") return {ports.http};
  return {ports.http, ports.https};
}

bool restricts_whole_host(const std::string& annotation) {
  const std::string name = lower(annotation.substr(annotation.find('/') + 1));
  return name.starts_with("auth-tls-") || name.starts_with("server-snippet") ||
         name == "ssl-passthrough" || name == "router.tls.options";
}

}  // namespace

PoolSource PoolSource::parse(const std::string& name) {
  const std::size_t slash = name.find('/');
  const std::size_t colon = name.rfind(':');
  return {{name.substr(0, slash), name.substr(slash + 1, colon - slash - 1)},
          name.substr(colon + 1)};
}

std::vector<std::string> endpoints_of(const PoolSource& pool, const Value& service,
                                      const std::vector<api::ObjectPtr>& slices, std::size_t max) {
  const std::string* name = port_name(service, pool.port);
  if (name == nullptr) return {};
  std::vector<std::string> ready, leaving;
  for (const api::ObjectPtr& slice : slices) {
    for (const Value& port : (*slice)["ports"].items()) {
      if (port["name"].as_string() != *name || port["protocol"].as_string_or("TCP") != "TCP") {
        continue;
      }
      const std::string& protocol = port["appProtocol"].as_string();
      const bool h2c = protocol == "kubernetes.io/h2c" ||
                       service["metadata"]["annotations"][kTraefikScheme].as_string() == "h2c";
      for (const Value& endpoint : (*slice)["endpoints"].items()) {
        const Value& conditions = endpoint["conditions"];
        const bool is_ready = conditions["ready"].as_bool(true);
        const bool serves = conditions["serving"].as_bool(is_ready);
        const Value& address = endpoint["addresses"][std::size_t{0}];
        if (!address.is_string() || !(is_ready || serves)) continue;
        if ((is_ready ? ready : leaving).size() >= max) continue;
        (is_ready ? ready : leaving)
            .push_back(std::string(h2c ? kH2c : "") +
                       authority(address.as_string(), port["port"].as_int()));
      }
    }
  }
  std::vector<std::string>& chosen = ready.empty() ? leaving : ready;
  std::ranges::sort(chosen);
  chosen.erase(std::unique(chosen.begin(), chosen.end()), chosen.end());
  return std::move(chosen);
}

std::vector<Route> routes_of(const api::Object& ingress, const WebPorts& ports) {
  const Value& spec = ingress["spec"];
  const std::string& ns = ingress.ns();
  Route base;
  base.name = "ingress/" + ingress.key().to_string();
  base.ports = {ports.http, ports.https};
  base.refused = !api::unsupported_in_ingress(ingress.root()).restricting.empty();
  if (!base.refused) base.ports = served_ports(ingress.annotations(), ports);
  const bool regex_paths = ingress.annotations().has(api::kRewriteTarget) ||
                           ingress.annotations()[api::kUseRegex].as_string() == "true";
  std::vector<Route> routes;
  for (const Value& rule : spec["rules"].items()) {
    for (const Value& path : rule["http"]["paths"].items()) {
      Route route = base;
      route.host = rule["host"].as_string();
      route.exact = path["pathType"].as_string() == "Exact";
      if (const std::string& text = path["path"].as_string(); !text.empty()) route.path = text;
      route.shares = backends_of(path["backend"], ns);
      if (route.refused && !route.exact &&
          (regex_paths || path["pathType"].as_string() != "Prefix")) {
        routes.push_back(widest_match(route));
      }
      rewrite(route, ingress.annotations()[api::kRewriteTarget].as_string());
      // There a pattern is for the path's beginning, in any case.
      if (ingress.annotations()[api::kUseRegex].as_string() == "true" && !route.exact &&
          !route.rewrite) {
        make_pattern(route);
      }
      routes.push_back(std::move(route));
    }
  }
  if (!spec["defaultBackend"].is_null()) {
    Route route = base;
    route.is_default_backend = true;
    route.shares = backends_of(spec["defaultBackend"], ns);
    // The default backend serves unmatched paths on this Ingress's own hosts.
    for (const Value& rule : spec["rules"].items()) {
      Route own = route;
      own.host = rule["host"].as_string();
      own.is_default_backend = false;
      if (!own.host.empty()) routes.push_back(std::move(own));
    }
    routes.push_back(std::move(route));
  }
  if (ingress.annotations()[api::kForceSslRedirect].as_string() != "true") return routes;
  const std::size_t count = routes.size();
  for (std::size_t i = 0; i < count; ++i) {
    Route secure = routes[i];
    std::erase(secure.ports, ports.http);
    routes[i].ports = {ports.http};
    Redirect redirect;
    redirect.scheme = "https";
    redirect.port = ports.https;
    redirect.status = 308;
    routes[i].redirect = std::move(redirect);
    routes.push_back(std::move(secure));
  }
  return routes;
}

std::size_t expanded_size(const api::Object& ingress) {
  const Value& spec = ingress["spec"];
  std::size_t routes = spec["defaultBackend"].is_null() ? 0 : spec["rules"].size() + 1;
  for (const Value& rule : spec["rules"].items()) routes += rule["http"]["paths"].size();
  if (ingress.annotations().has(api::kForceSslRedirect)) routes *= 2;
  return (routes + spec["tls"].size()) * kRouteBytes;
}

std::vector<Route> host_refusals_of(const api::Object& ingress, const WebPorts& ports) {
  const api::UnsupportedSettings settings = api::unsupported_in_ingress(ingress.root());
  if (std::ranges::none_of(settings.restricting, restricts_whole_host)) return {};
  std::vector<Route> routes;
  for (const Value& rule : ingress["spec"]["rules"].items()) {
    Route& route = routes.emplace_back();
    route.name = "ingress/" + ingress.key().to_string();
    route.ports = {ports.http, ports.https};
    route.host = rule["host"].as_string();
    route.refused = true;
  }
  return routes;
}

std::vector<CertificateUse> certificates_of(const api::Object& ingress) {
  std::vector<CertificateUse> out;
  for (const Value& tls : ingress["spec"]["tls"].items()) {
    CertificateUse use{{ingress.ns(), tls["secretName"].as_string()}, {}};
    for (const Value& host : tls["hosts"].items()) use.hosts.push_back(host.as_string());
    if (!use.secret.name.empty()) out.push_back(std::move(use));
  }
  return out;
}

}  // namespace skiff::ingress
