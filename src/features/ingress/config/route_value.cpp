// Serializes routes for transfer to the proxy process.
#include "config/host_owners.hpp"

#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

Value to_value(const Fields& fields) {
  Value out = Value::array();
  for (const auto& [name, value] : fields) out.push_back(Value::array({name, value}));
  return out;
}

Fields fields_from(const Value& value) {
  Fields out;
  for (const Value& f : value.items()) {
    out.emplace_back(f[std::size_t{0}].as_string(), f[std::size_t{1}].as_string());
  }
  return out;
}

template <class T>
Value list_of(const std::vector<T>& items) {
  Value out = Value::array();
  for (const T& item : items) out.push_back(item);
  return out;
}

std::vector<std::string> strings_from(const Value& value) {
  std::vector<std::string> out;
  for (const Value& item : value.items()) out.push_back(item.as_string());
  return out;
}

std::vector<std::uint16_t> ports_from(const Value& value) {
  std::vector<std::uint16_t> out;
  for (const Value& item : value.items()) out.push_back(static_cast<std::uint16_t>(item.as_int()));
  return out;
}

Value to_value(const HeaderChanges& changes) {
  return Value::object({{"set", to_value(changes.set)},
                        {"add", to_value(changes.add)},
                        {"remove", list_of(changes.remove)}});
}

HeaderChanges changes_from(const Value& value) {
  return {fields_from(value["set"]), fields_from(value["add"]), strings_from(value["remove"])};
}

Value to_value(const std::optional<PathChange>& change) {
  if (!change) return {};
  return Value::object({{"prefix", change->prefix}, {"text", change->text}});
}

std::optional<PathChange> path_from(const Value& value) {
  if (value.is_null()) return std::nullopt;
  return PathChange{value["prefix"].as_bool(), value["text"].as_string()};
}

Value to_value(const WeightedBackend& backend) {
  return Value::object({{"pool", backend.pool},
                        {"weight", backend.weight},
                        {"request", to_value(backend.request)},
                        {"response", to_value(backend.response)},
                        {"tls", backend.tls}});
}

WeightedBackend backend_from(const Value& value) {
  return {value["pool"].as_string(), static_cast<std::uint32_t>(value["weight"].as_int()),
          changes_from(value["request"]), changes_from(value["response"]),
          value["tls"].as_string()};
}

Value to_value(const Redirect& redirect) {
  return Value::object({{"scheme", redirect.scheme},
                        {"host", redirect.host},
                        {"port", redirect.port},
                        {"path", to_value(redirect.path)},
                        {"status", redirect.status}});
}

Redirect redirect_from(const Value& value) {
  return {value["scheme"].as_string(), value["host"].as_string(),
          static_cast<std::uint16_t>(value["port"].as_int()), path_from(value["path"]),
          static_cast<int>(value["status"].as_int())};
}

Value to_value(const CorsFilter& cors) {
  return Value::object({{"origins", list_of(cors.origins)},
                        {"methods", cors.methods},
                        {"headers", cors.headers},
                        {"exposeHeaders", cors.expose_headers},
                        {"credentials", cors.credentials},
                        {"maxAge", cors.max_age}});
}

CorsFilter cors_from(const Value& value) {
  return {strings_from(value["origins"]), value["methods"].as_string(),
          value["headers"].as_string(),   value["exposeHeaders"].as_string(),
          value["credentials"].as_bool(), static_cast<std::uint32_t>(value["maxAge"].as_int())};
}

constexpr std::pair<const char*, std::string Route::*> kPolicyFields[] = {
    {"policy", &Route::policy},
    {"clientAuthPolicy", &Route::client_auth_policy},
    {"authPool", &Route::auth_pool},
    {"canaryPolicy", &Route::canary_policy},
    {"canaryPool", &Route::canary_pool},
    {"redirectTemplate", &Route::redirect_template},
    {"rewriteTemplate", &Route::rewrite_template}};

// Base64, because Secrets need not hold valid UTF-8.
constexpr std::pair<const char*, std::string Credentials::*> kCredentialFields[] = {
    {"htpasswd", &Credentials::htpasswd},
    {"clientCA", &Credentials::client_ca_pem},
    {"backendCA", &Credentials::backend_ca_pem},
    {"backendCertificate", &Credentials::backend_certificate_pem},
    {"backendKey", &Credentials::backend_key_pem}};

}  // namespace

Value to_value(const Route& route) {
  Value out = Value::object({{"name", route.name},
                             {"created", route.created},
                             {"signInPath", route.sign_in_path},
                             {"servesSignIn", route.serves_sign_in},
                             {"ports", list_of(route.ports)},
                             {"host", route.host},
                             {"multiLabelWildcard", route.multi_label_wildcard},
                             {"exact", route.exact},
                             {"pattern", route.pattern},
                             {"path", route.path},
                             {"specificity", route.specificity},
                             {"method", route.method},
                             {"headers", to_value(route.headers)},
                             {"query", to_value(route.query)},
                             {"headerPatterns", to_value(route.header_patterns)},
                             {"queryPatterns", to_value(route.query_patterns)},
                             {"request", to_value(route.request)},
                             {"response", to_value(route.response)},
                             {"rewrite", to_value(route.rewrite)},
                             {"newHost", route.new_host},
                             {"timeout", route.timeout},
                             {"refused", route.refused},
                             {"restricted", route.restricted},
                             {"dropsAmbiguousHeaders", route.drops_ambiguous_headers},
                             {"isDefaultBackend", route.is_default_backend}});
  for (const auto& [key, field] : kPolicyFields) out.set(key, route.*field);
  Value backends = Value::array();
  for (const WeightedBackend& backend : route.backends) backends.push_back(to_value(backend));
  out.set("backends", std::move(backends));
  Value mirrors = Value::array();
  for (const Mirror& m : route.mirrors) {
    mirrors.push_back(Value::object({{"pool", m.pool},
                                     {"numerator", m.numerator},
                                     {"denominator", m.denominator},
                                     {"tls", m.tls}}));
  }
  out.set("mirrors", std::move(mirrors));
  if (route.redirect) out.set("redirect", to_value(*route.redirect));
  if (route.cors) out.set("cors", to_value(*route.cors));
  if (route.listener) {
    out.set("listener", *route.listener);
    out.set("listenerPort", route.listener_port);
    out.set("isTLSRoute", route.is_tls_route);
  }
  return out;
}

Route route_from(const Value& value) {
  Route route;
  route.name = value["name"].as_string();
  route.created = value["created"].as_string();
  route.sign_in_path = value["signInPath"].as_string();
  route.serves_sign_in = value["servesSignIn"].as_bool();
  route.ports = ports_from(value["ports"]);
  route.host = value["host"].as_string();
  route.multi_label_wildcard = value["multiLabelWildcard"].as_bool();
  route.exact = value["exact"].as_bool();
  route.pattern = value["pattern"].as_bool();
  route.path = value["path"].as_string();
  route.specificity = static_cast<std::uint32_t>(value["specificity"].as_int());
  route.method = value["method"].as_string();
  route.headers = fields_from(value["headers"]);
  route.query = fields_from(value["query"]);
  route.header_patterns = fields_from(value["headerPatterns"]);
  route.query_patterns = fields_from(value["queryPatterns"]);
  for (const Value& m : value["mirrors"].items()) {
    route.mirrors.push_back(
        {m["pool"].as_string(), static_cast<std::uint32_t>(m["numerator"].as_int()),
         static_cast<std::uint32_t>(m["denominator"].as_int()), m["tls"].as_string()});
  }
  for (const Value& backend : value["backends"].items())
    route.backends.push_back(backend_from(backend));
  route.request = changes_from(value["request"]);
  route.response = changes_from(value["response"]);
  if (value.has("redirect")) route.redirect = redirect_from(value["redirect"]);
  route.rewrite = path_from(value["rewrite"]);
  route.new_host = value["newHost"].as_string();
  route.timeout = static_cast<std::uint32_t>(value["timeout"].as_int());
  route.refused = value["refused"].as_bool();
  route.drops_ambiguous_headers = value["dropsAmbiguousHeaders"].as_bool();
  route.restricted = value["restricted"].as_bool();
  for (const auto& [key, field] : kPolicyFields) route.*field = value[key].as_string();
  route.is_default_backend = value["isDefaultBackend"].as_bool();
  if (value.has("cors")) route.cors = cors_from(value["cors"]);
  if (value.has("listener")) route.listener = value["listener"].as_string();
  route.listener_port = static_cast<std::uint16_t>(value["listenerPort"].as_int());
  route.is_tls_route = value["isTLSRoute"].as_bool();
  return route;
}

Value to_value(const GatewayListener& listener) {
  return Value::object({{"port", listener.port},
                        {"host", listener.host},
                        {"mode", static_cast<int>(listener.mode)},
                        {"clientCertificates", static_cast<int>(listener.client_certificates)},
                        {"clientCA", listener.client_ca},
                        {"ns", listener.claimant.ns},
                        {"gatewayNs", listener.claimant.gateway_ns}});
}

GatewayListener listener_from(const Value& value) {
  return {static_cast<std::uint16_t>(value["port"].as_int()),
          value["host"].as_string(),
          static_cast<GatewayListener::Mode>(value["mode"].as_int()),
          static_cast<GatewayListener::ClientCertificates>(value["clientCertificates"].as_int()),
          value["clientCA"].as_string(),
          {value["ns"].as_string(), value["gatewayNs"].as_string()}};
}

Value to_value(const HostOwner& owner) {
  Value out = Value::object({{"ns", owner.holder.ns},
                             {"gatewayNs", owner.holder.gateway_ns},
                             {"multiLabel", owner.multi_label},
                             {"closed", owner.closed}});
  for (const auto& [ns, rank] : owner.guests)
    out.member("guests").set(ns, static_cast<std::int64_t>(rank));
  for (const std::string& ns : owner.refused) out.member("refused").push_back(ns);
  return out;
}

HostOwner host_owner_from(const Value& value) {
  HostOwner out{{value["ns"].as_string(), value["gatewayNs"].as_string()},
                value["multiLabel"].as_bool(),
                value["closed"].as_bool()};
  for (const api::Member& guest : value["guests"].members()) {
    out.guests.emplace(guest.name, static_cast<std::size_t>(guest.value.as_int()));
  }
  for (const Value& ns : value["refused"].items()) out.refused.insert(ns.as_string());
  return out;
}

Value to_value(const TlsSettings& settings) {
  return Value::object({{"ca", settings.ca_pem},
                        {"serverName", settings.server_name},
                        {"certificate", settings.certificate_pem},
                        {"key", settings.key_pem}});
}

TlsSettings tls_settings_from(const Value& value) {
  return {value["ca"].as_string(), value["serverName"].as_string(),
          value["certificate"].as_string(), value["key"].as_string()};
}

Value to_value(const Pool& pool) {
  return Value::object({{"endpoints", list_of(pool.endpoints)},
                        {"serverName", pool.server_name},
                        {"external", pool.external},
                        {"refused", pool.refused}});
}

Pool pool_from(const Value& value) {
  return {strings_from(value["endpoints"]), value["serverName"].as_string(),
          value["external"].as_bool(), value["refused"].as_bool()};
}

Value to_value(const PolicySource& source) {
  Value out = Value::object({{"ingress", source.ingress.json()}});
  for (const auto& [key, field] : kCredentialFields) {
    out.set(key, base64_encode(source.credentials.*field));
  }
  return out;
}

PolicySource policy_source_from(const Value& value) {
  PolicySource out{Document<networkingv1::Ingress>(value["ingress"]), {}};
  for (const auto& [key, field] : kCredentialFields) {
    if (auto text = base64_decode(value[key].as_string())) out.credentials.*field = *text;
  }
  return out;
}

Value to_value(const ServerIdentity& identity) {
  return Value::object({{"ports", list_of(identity.ports)},
                        {"names", list_of(identity.names)},
                        {"certificate", identity.certificate_pem},
                        {"key", identity.key_pem}});
}

ServerIdentity identity_from(const Value& value) {
  return {ports_from(value["ports"]), strings_from(value["names"]),
          value["certificate"].as_string(), value["key"].as_string()};
}

}  // namespace skiff::ingress
