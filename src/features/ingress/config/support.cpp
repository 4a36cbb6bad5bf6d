// Determines which Ingress and Gateway API settings the built-in proxy supports.
#include "skiff/features/ingress/support.hpp"

#include "nginx/annotations.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

// Lists of patterns, separated by spaces. A leading or trailing "*" matches any text.

// Annotation prefixes of the controllers whose classes the built-in proxy takes over.
constexpr std::string_view kReplacedControllers =
    "nginx.ingress.kubernetes.io ingress.kubernetes.io nginx.org *nginx.com *.f5.com traefik.* "
    "*.traefik.io";
// Their annotations that do not decide who may reach a backend.
constexpr std::string_view kNonRestrictingAnnotations =
    "affinity* app-root auth-cache-* auth-keepalive* "
    "backend-protocol canary* client-body-buffer-size client-max-body-size "
    "connection-proxy-header cors-* enable-cors custom-headers custom-http-errors default-backend "
    "enable-access-log enable-rewrite-log enable-opentelemetry enable-opentracing opentelemetry-* "
    "opentracing-* fastcgi-* from-to-www-redirect force-ssl-redirect global-rate-limit* hsts* "
    "http2-push-preload limit-burst-multiplier limit-connections limit-rate* limit-rpm limit-rps "
    "limit-allowlist limit-whitelist load-balance* mirror-* permanent-redirect* temporal-redirect* "
    "preserve-* proxy-* relative-redirects rewrite-target rewrites secure-backends server-alias "
    "service-upstream session-cookie-* ssl-ciphers ssl-prefer-server-ciphers ssl-redirect "
    "upstream-* use-port-in-redirects use-regex x-forwarded-prefix websocket-services "
    "grpc-services redirect-* priority protocol router.priority router.observability.* "
    "router.tls.certresolver router.tls.domains.* service.nativelb service.nodeportlb "
    "service.passhostheader service.serversscheme service.serverstransport service.sticky.*";
constexpr std::string_view kDisabledWhenFalse =
    "enable-modsecurity enable-owasp-core-rules enable-global-auth auth-tls-verify-client "
    "ssl-passthrough router.tls";

// Ingresses written for other controllers reach the built-in proxy through the default class.
constexpr std::string_view kOtherControllers =
    "*.ingress.kubernetes.io *haproxy* *konghq.com projectcontour.io k8s.apisix.apache.org "
    "ingress.pomerium.io higress.io zalando.org ingress.citrix.com ingress.appscode.com "
    "bunkerweb.io *.ngrok.com";
constexpr std::string_view kRestrictingAnnotations =
    "*auth* allow* *whitelist* *blacklist* *blocklist* *deny* *cidrs *snippet* *waf* plugin* "
    "policy traffic-policy security-groups client-ca *client-cert* *mtls* *jwt* *oidc* "
    "*antibot* *greylist* skipper-filter skipper-predicate skipper-routes *responder* modules";
// Names that get a warning under any other prefix.
constexpr std::string_view kAccessControlWords =
    "*auth *auth-* *auth_* *auth.* *authenticat* *authoriz* *allowlist* *allow-list* *whitelist* "
    "*blacklist* *blocklist* *deny* *cidr* *source-range* *client-cert* *mtls* *waf*";

constexpr const char* kNoParameters = "no kind of parameters is supported";

bool matches_pattern_list(std::string_view patterns, std::string_view text) {
  while (!patterns.empty()) {
    const std::string_view pattern = next_token(patterns, ' '), literal = trim(pattern, "*");
    const bool open_start = pattern.starts_with('*'), open_end = pattern.ends_with('*');
    if (text == literal || (open_start && text.ends_with(literal)) ||
        (open_end && text.starts_with(literal)) ||
        (open_start && open_end && text.find(literal) != std::string_view::npos)) {
      return true;
    }
  }
  return false;
}

bool comma_list_has(std::string_view list, std::string_view item) {
  while (!list.empty()) {
    if (trim(next_token(list, ',')) == item) return true;
  }
  return false;
}

bool annotation_may_restrict(std::string_view name, std::string_view value) {
  if (matches_pattern_list(kDisabledWhenFalse, name)) return value != "false" && value != "off";
  // cert-manager puts this on the Ingresses of its ACME solvers.
  if (name == "whitelist-source-range" || name == "allowlist-source-range") {
    return !comma_list_has(value, "0.0.0.0/0") || !comma_list_has(value, "::/0");
  }
  if (name == "router.entrypoints") {
    return !comma_list_has(value, "web") || !comma_list_has(value, "websecure");
  }
  if (name == "router.pathmatcher") return value != "PathPrefix";
  return !matches_pattern_list(kNonRestrictingAnnotations, name);
}

// Whether the annotation only limits the Ingress to the HTTP or the HTTPS port, which
// plan_ingresses() implements.
bool selects_one_port(api::MapView<std::string> annotations, std::string_view key) {
  constexpr std::string_view kEntryPoints = "traefik.ingress.kubernetes.io/router.entrypoints";
  const auto& entry_points = annotations[kEntryPoints];
  if (key == kEntryPoints) return entry_points == "web" || entry_points == "websecure";
  return key == "traefik.ingress.kubernetes.io/router.tls" && annotations[key] == "true" &&
         entry_points != "web";
}

void add_unsupported_filters(ListView<gatewayv1::RouteFilter> filters, std::string_view implemented,
                             UnsupportedSettings& out) {
  for (const auto filter : filters) {
    const auto& type = filter.type();
    if (type == "RequestHeaderModifier" || type == "ResponseHeaderModifier" ||
        matches_pattern_list(implemented, type)) {
      continue;
    }
    std::string name = "filter " + type;
    if (const auto ref = filter.extension_ref(); ref.is_set()) {
      name += " " + ref.kind() + "/" + ref.name();
    }
    (type == "CORS" || type == "RequestMirror" ? out.ignored : out.restricting).insert(name);
  }
}

void merge_settings(UnsupportedSettings& into, UnsupportedSettings from) {
  into.restricting.merge(from.restricting);
  into.ignored.merge(from.ignored);
}

std::string list_settings(const char* introduction, const std::set<std::string>& names) {
  if (names.empty()) return "";
  return introduction + join(std::vector<std::string>(names.begin(), names.end()), ", ");
}

}  // namespace

std::string UnsupportedSettings::rejection_message() const {
  if (restricting.empty()) {
    std::set<std::string> problems;
    for (const auto& [key, reason] : invalid) problems.insert(key + " (" + reason + ")");
    return list_settings("skiff's ingress proxy refuses this traffic because of invalid values: ",
                         problems);
  }
  return list_settings(
             "skiff's ingress proxy refuses this traffic because it does not implement settings "
             "that may restrict access: ",
             restricting) +
         "; remove them, or install a controller that implements them";
}

std::string UnsupportedSettings::ignored_message() const {
  return list_settings("skiff's ingress proxy ignores settings that it does not implement: ",
                       ignored);
}

std::vector<std::string> UnsupportedSettings::warnings() const {
  std::vector<std::string> out{rejection_message(), ignored_message()};
  std::erase(out, "");
  return out;
}

UnsupportedSettings unsupported_in_ingress(networkingv1::Ingress ingress) {
  UnsupportedSettings out;
  const nginx::Annotations parsed = nginx::parse_and_check_annotations(ingress);
  out.invalid = parsed.invalid;
  for (const auto& [annotation, value] : ingress.annotations()) {
    const std::string key(annotation);
    if (parsed.implemented.contains(key) || selects_one_port(ingress.annotations(), key)) continue;
    const std::string lowered = lower(key);  // Traefik ignores case
    std::string_view name = lowered;
    const std::string_view prefix = next_token(name, '/');
    if (parsed.canary && key.starts_with(nginx::kPrefix)) {
      out.ignored.insert(key);  // a canary inherits the settings of the main Ingress
    } else if (matches_pattern_list(kReplacedControllers, prefix)) {
      (annotation_may_restrict(name, value) ? out.restricting : out.ignored).insert(key);
    } else if (matches_pattern_list(kOtherControllers, prefix)) {
      (matches_pattern_list(kRestrictingAnnotations, name) ? out.restricting : out.ignored)
          .insert(key);
    } else if (key == "kubernetes.io/ingress.allow-http" && value != "true") {
      out.restricting.insert(key);
    } else if (matches_pattern_list(kAccessControlWords, name)) {
      out.ignored.insert(key);  // its owner need not be an Ingress controller, so it is served
    }
  }
  return out;
}

UnsupportedSettings unsupported_in_backend(corev1::Service service) {
  UnsupportedSettings out;
  for (const auto& [annotation, value] : service.annotations()) {
    const std::string key(annotation);
    const std::string lowered = lower(key);
    std::string_view name = lowered;
    if (next_token(name, '/') != "traefik.ingress.kubernetes.io" || key == kTraefikScheme) continue;
    // Router settings, which charts often copy to every object, have no effect on a Service.
    const bool restricts = !name.starts_with("router.") && annotation_may_restrict(name, value);
    (restricts ? out.restricting : out.ignored).insert(key + " of Service " + service.name());
  }
  return out;
}

UnsupportedSettings unsupported_with_backends(networkingv1::Ingress ingress,
                                              const ServiceOf& service_of) {
  UnsupportedSettings out = unsupported_in_ingress(ingress);
  std::set<std::string> services;
  const auto add = [&](networkingv1::IngressBackend backend) {
    if (backend.has_resource()) out.ignored.insert("resource backends");
    if (backend.has_service()) services.insert(backend.service().name());
  };
  const auto spec = ingress.spec();
  add(spec.default_backend());
  for (const auto rule : spec.rules()) {
    for (const auto path : rule.http().paths()) add(path.backend());
  }
  for (const std::string& name : services) {
    constexpr std::size_t kMaxNames = 100;  // only limits the message; pools check every Service
    if (out.restricting.size() + out.ignored.size() > kMaxNames) break;
    merge_settings(out, unsupported_in_backend(*service_of(name)));
  }
  return out;
}

UnsupportedSettings unsupported_in_route_rule(gatewayv1::HTTPRouteRule rule) {
  UnsupportedSettings out;
  add_unsupported_filters(rule.filters(), "RequestRedirect URLRewrite RequestMirror CORS", out);
  for (const auto backend : rule.backend_refs()) {
    add_unsupported_filters(backend.filters(), "", out);
  }
  if (rule.has_retry()) out.ignored.insert("retry");
  if (rule.has_session_persistence()) out.ignored.insert("sessionPersistence");
  return out;
}

UnsupportedSettings unsupported_in_route(GatewayRoute route) {
  UnsupportedSettings out;
  for (const auto rule : route.spec().rules()) {
    merge_settings(out, unsupported_in_route_rule(rule));
  }
  return out;
}

UnsupportedSettings unsupported_in_listener(gatewayv1::Listener listener) {
  UnsupportedSettings out;
  if (listener.tls().has_frontend_validation()) out.restricting.insert("tls.frontendValidation");
  // Some implementations require client certificates through these.
  if (!listener.tls().options().empty()) out.restricting.insert("tls.options");
  return out;
}

UnsupportedSettings unsupported_in_gateway(gatewayv1::Gateway gateway) {
  UnsupportedSettings out;
  for (const auto listener : gateway.spec().listeners()) {
    merge_settings(out, unsupported_in_listener(listener));
  }
  if (gateway.spec().infrastructure().has_parameters_ref()) {
    out.invalid["spec.infrastructure.parametersRef"] = kNoParameters;
  }
  return out;
}

UnsupportedSettings unsupported_in_class(gatewayv1::GatewayClass gateway_class) {
  UnsupportedSettings out;
  if (gateway_class.spec().has_parameters_ref()) out.invalid["spec.parametersRef"] = kNoParameters;
  return out;
}

UnsupportedSettings unsupported_in_policy(gatewayv1::BackendTLSPolicy policy) {
  UnsupportedSettings out;
  const auto validation = policy.spec().validation();
  if (!validation.subject_alt_names().empty()) out.restricting.insert("subjectAltNames");
  if (validation.has_well_known_ca_certificates())
    out.restricting.insert("wellKnownCACertificates");
  if (!policy.spec().options().empty()) out.restricting.insert("options");
  return out;
}

}  // namespace skiff::ingress
