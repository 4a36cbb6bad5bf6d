// What the node process sends to the ingress proxy, through serving::Process.
#pragma once

#include <string>

#include "config/host_owners.hpp"

namespace skiff::ingress {

// A port of a local cluster that has another number on the host.
struct MovedPort {
  std::uint16_t in_cluster = 0, on_host = 0;
  bool operator==(const MovedPort&) const = default;
};
void json_fields(api::JsonFields& f, MovedPort& port);

// A frame has one of these groups of members.
struct ConfigFrame {
  std::optional<std::vector<ServerIdentity>> identities;  // all of them
  CertificateRequests certificate_requests;
  std::uint16_t certificate_request_port = 0;  // the only port that requests them

  Updates<Pool> pools;
  Updates<PolicySource> policies;     // the annotations and credentials of Ingresses
  Updates<TlsSettings> tls_settings;  // the CAs and client certificates of Gateways

  HostOwners owners;  // some of them, for the next routes

  std::optional<std::vector<Route>> routes;
  bool more = false;                       // further routes follow
  std::vector<GatewayListener> listeners;  // of all Gateways, with the last routes

  std::optional<std::vector<MovedPort>> moved_ports;  // all of them

  bool log = false;  // with the file for the access log, or none to turn it off
};
void json_fields(api::JsonFields& f, ConfigFrame& frame);

// The options of a listening socket.
struct ListenOptions {
  std::uint16_t port = 0;
  bool tls = false;
};
void json_fields(api::JsonFields& f, ListenOptions& options);

inline constexpr const char* kTooManyConnections = "TooManyConnections";
inline constexpr const char* kTooManyMirroredRequests = "TooManyMirroredRequests";

// From the proxy: a route was refused an entry of a shared table, or has lost one.
struct ShortageReport {
  std::string route;   // Route::name
  std::string reason;  // one of the above
};
void json_fields(api::JsonFields& f, ShortageReport& report);

}  // namespace skiff::ingress
