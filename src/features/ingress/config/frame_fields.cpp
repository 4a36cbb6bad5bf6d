// The JSON form of what the node process sends to the proxy process.
#include "config/frames.hpp"

namespace skiff::ingress {

static void json_fields(api::JsonFields& f, Claimant& claimant) {
  f("ns", claimant.ns);
  f("gatewayNs", claimant.gateway_ns);
}

static void json_fields(api::JsonFields& f, HeaderChanges& changes) {
  f("set", changes.set);
  f("add", changes.add);
  f("remove", changes.remove);
}

static void json_fields(api::JsonFields& f, PathChange& change) {
  f("prefix", change.prefix);
  f("text", change.text);
}

static void json_fields(api::JsonFields& f, WeightedBackend& backend) {
  f("pool", backend.pool);
  f("weight", backend.weight);
  f("request", backend.request);
  f("response", backend.response);
  f("tls", backend.tls);
}

static void json_fields(api::JsonFields& f, Mirror& mirror) {
  f("pool", mirror.pool);
  f("numerator", mirror.numerator);
  f("denominator", mirror.denominator);
  f("tls", mirror.tls);
}

static void json_fields(api::JsonFields& f, Redirect& redirect) {
  f("scheme", redirect.scheme);
  f("host", redirect.host);
  f("port", redirect.port);
  f("path", redirect.path);
  f("status", redirect.status);
}

static void json_fields(api::JsonFields& f, CorsFilter& cors) {
  f("origins", cors.origins);
  f("methods", cors.methods);
  f("headers", cors.headers);
  f("exposeHeaders", cors.expose_headers);
  f("credentials", cors.credentials);
  f("maxAge", cors.max_age);
}

void json_fields(api::JsonFields& f, Route& route) {
  f("name", route.name);
  f("created", route.created);
  f("ports", route.ports);
  f("host", route.host);
  f("multiLabelWildcard", route.multi_label_wildcard);
  f("exact", route.exact);
  f("pattern", route.pattern);
  f("path", route.path);
  f("specificity", route.specificity);
  f("method", route.method);
  f("headers", route.headers);
  f("query", route.query);
  f("headerPatterns", route.header_patterns);
  f("queryPatterns", route.query_patterns);
  f("backends", route.backends);
  f("mirrors", route.mirrors);
  f("request", route.request);
  f("response", route.response);
  f("redirect", route.redirect);
  f("rewrite", route.rewrite);
  f("newHost", route.new_host);
  f("timeout", route.timeout);
  f("isDefaultBackend", route.is_default_backend);
  f("refused", route.refused);
  f("dropsAmbiguousHeaders", route.drops_ambiguous_headers);
  f("policy", route.policy);
  f("restricted", route.restricted);
  f("clientAuthPolicy", route.client_auth_policy);
  f("authPool", route.auth_pool);
  f("signInPath", route.sign_in_path);
  f("servesSignIn", route.serves_sign_in);
  f("canaryPolicy", route.canary_policy);
  f("canaryPool", route.canary_pool);
  f("redirectTemplate", route.redirect_template);
  f("rewriteTemplate", route.rewrite_template);
  f("listener", route.listener);
  f("listenerPort", route.listener_port);
  f("isTLSRoute", route.is_tls_route);
  f("cors", route.cors);
}

void json_fields(api::JsonFields& f, GatewayListener& listener) {
  f("port", listener.port);
  f("host", listener.host);
  f("mode", api::Numbered{listener.mode, GatewayListener::Mode::terminate});
  f("clientCertificates",
    api::Numbered{listener.client_certificates, GatewayListener::ClientCertificates::required});
  f("clientCA", listener.client_ca);
  f.visit(listener.claimant);
}

void json_fields(api::JsonFields& f, HostOwner& owner) {
  f("multiLabel", owner.multi_label);
  f("closed", owner.closed);
  f.omit_empty("guests", owner.guests);
  f.omit_empty("refused", owner.refused);
  f.visit(owner.holder);
}

static void json_fields(api::JsonFields& f, TlsSettings& settings) {
  f("ca", settings.ca_pem);
  f("serverName", settings.server_name);
  f("certificate", settings.certificate_pem);
  f("key", settings.key_pem);
}

static void json_fields(api::JsonFields& f, Pool& pool) {
  f("endpoints", pool.endpoints);
  f("serverName", pool.server_name);
  f("external", pool.external);
  f("refused", pool.refused);
}

// Base64, because Secrets need not hold valid UTF-8.
static void json_fields(api::JsonFields& f, Credentials& c) {
  f("htpasswd", api::Base64{c.htpasswd});
  f("clientCA", api::Base64{c.client_ca_pem});
  f("backendCA", api::Base64{c.backend_ca_pem});
  f("backendCertificate", api::Base64{c.backend_certificate_pem});
  f("backendKey", api::Base64{c.backend_key_pem});
}

static void json_fields(api::JsonFields& f, PolicySource& source) {
  Value ingress = source.ingress.json();
  f.required("ingress", ingress);
  if (f.reading()) source.ingress = Document<networkingv1::Ingress>(std::move(ingress));
  f.visit(source.credentials);
}

void json_fields(api::JsonFields& f, ServerIdentity& identity) {
  f("ports", identity.ports);
  f("names", identity.names);
  f("certificate", identity.certificate_pem);
  f("key", identity.key_pem);
}

void json_fields(api::JsonFields& f, ConfigFrame& frame) {
  f("identities", frame.identities);
  f.omit_empty("certificateRequests", frame.certificate_requests);
  f("certificateRequestPort", frame.certificate_request_port);
  f.omit_empty("pools", frame.pools);
  f.omit_empty("policies", frame.policies);
  f.omit_empty("tlsSettings", frame.tls_settings);
  f.omit_empty("hostOwners", frame.owners.hosts);
  f("http", frame.owners.ports.http);
  f("https", frame.owners.ports.https);
  f("routes", frame.routes);
  f.omit_empty("more", frame.more);
  f.omit_empty("listeners", frame.listeners);
  f("movedPorts", frame.moved_ports);
  f.omit_empty("log", frame.log);
}

void json_fields(api::JsonFields& f, MovedPort& port) {
  f("inCluster", port.in_cluster);
  f("onHost", port.on_host);
}

void json_fields(api::JsonFields& f, ShortageReport& report) {
  f("route", report.route);
  f("reason", report.reason);
}

void json_fields(api::JsonFields& f, ListenOptions& options) {
  f("port", options.port);
  f("tls", options.tls);
}

}  // namespace skiff::ingress
