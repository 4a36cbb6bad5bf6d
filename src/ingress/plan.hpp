// Translates Ingresses, Services and EndpointSlices into proxy configuration. Pure functions.
#pragma once

#include <string>
#include <vector>

#include "route.hpp"
#include "skiff/api/object.hpp"

namespace skiff::ingress {

using api::NamespacedName;

struct WebPorts {
  std::uint16_t http = 80;
  std::uint16_t https = 443;
};

// A pool's name says where its endpoints come from: "default/web:80" or "default/web:http".
struct PoolSource {
  NamespacedName service;
  std::string port;  // a number or a name of the Service's ports

  std::string name() const { return service.to_string() + ":" + port; }
  static PoolSource parse(const std::string& name);
};

// Returns a pool's ready endpoints or, if there are none, those that are terminating but still
// serving. At most `max` of them.
std::vector<std::string> endpoints_of(const PoolSource& pool, const Value& service,
                                      const std::vector<api::ObjectPtr>& slices,
                                      std::size_t max = SIZE_MAX);

std::vector<Route> routes_of(const api::Object& ingress, const WebPorts& ports);
// About the memory of those routes and of the Ingress's certificate references, in bytes.
std::size_t expanded_size(const api::Object& ingress);

// Some restrictions, such as nginx's client certificates, cover every Ingress of a host. Returns a
// refused route for all paths of each host that `ingress` restricts in this way.
std::vector<Route> host_refusals_of(const api::Object& ingress, const WebPorts& ports);

// A Secret with a certificate, and the hosts it is meant for; none: those it names itself.
struct CertificateUse {
  NamespacedName secret;
  std::vector<std::string> hosts;
};
std::vector<CertificateUse> certificates_of(const api::Object& ingress);

}  // namespace skiff::ingress
