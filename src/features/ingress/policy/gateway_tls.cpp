#include "policy/gateway_tls.hpp"

#include "routing/headers.hpp"
#include "skiff/lib/pki/certificate.hpp"

namespace skiff::ingress {

void GatewayTls::update(const Updates<TlsSettings>& settings) {
  for (const auto& [name, entry] : settings) {
    settings_.erase(name);
    if (!entry || entry->ca_pem.empty()) continue;
    NamedTls tls{fmt::format("gateway-{}", ++last_id_), *entry};
    settings_.emplace(name, std::make_shared<const NamedTls>(std::move(tls)));
  }
}

NamedTlsPtr GatewayTls::find(const std::string& name) const {
  const auto found = settings_.find(name);
  return found == settings_.end() ? nullptr : found->second;
}

bool GatewayTls::admits(const GatewayListener& listener, const http::ConnectionInfo& connection) {
  using Certificates = GatewayListener::ClientCertificates;
  constexpr Duration kLifetime = 10s;  // how long an expiry can go unnoticed
  if (listener.client_certificates == Certificates::ignored) return true;
  const NamedTlsPtr tls = find(listener.client_ca);
  if (!tls) return false;
  if (listener.client_certificates == Certificates::requested) return true;
  const std::string& chain = connection.unverified_chain_pem;
  if (chain.empty()) return false;
  Verification& entry = verified_[tls->id + " " + pki::sha256(chain)];
  if (entry.expires <= env_.clock->now()) {
    const Result<void> verified =
        pki::verify_chain(chain, tls->settings.ca_pem, env_.clock->wall(), pki::Purpose::client);
    entry = {verified.has_value(), env_.clock->now() + kLifetime};
  }
  return entry.valid;
}

Verdict GatewayTls::check(const http::Request& request, const Router& router, const Route* route) {
  if (!over_tls(request)) return {};
  const http::ConnectionInfo& connection = *request.connection;
  const GatewayListener* listener =
      router.find_listener(connection.local_port, host_name(request.headers.get("Host")));
  if (listener == nullptr) return {};
  // An Ingress is no way around client certificates, except that a listener for all hosts does not
  // cover those that Ingresses name.
  if (route != nullptr && !route->listener &&
      (listener->client_certificates != GatewayListener::ClientCertificates::required ||
       (listener->host.empty() && !route->host.empty()))) {
    return {};
  }
  if (!connection.server_name.empty() &&
      router.find_listener(connection.local_port, connection.server_name) != listener) {
    return DirectResponse{421, "This host requires a TLS connection of its own."};
  }
  if (admits(*listener, connection)) return {};
  return DirectResponse{403, "The Gateway requires a valid client certificate."};
}

}  // namespace skiff::ingress
