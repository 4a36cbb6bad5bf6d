// Which namespace may serve a host on the nodes' HTTP and HTTPS ports, which Ingresses and Gateways
// share (docs/guides/ingress.md#who-owns-a-host). Pure.
#pragma once

#include <set>

#include "config/route.hpp"
#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::ingress {

// "HOST=TIME,..." for the hosts that an object has named later than its creationTimestamp. Only
// admission writes it (server/extensions.hpp).
inline constexpr const char* kHostsAddedAnnotation = "skiff.io/hosts-added";

// The limit of DNS, which validation also applies to the hosts of Ingresses and Gateways.
inline constexpr std::size_t kMaxHostBytes = 253;

// Calls `find(wildcard, multi_label)` for the wildcards that cover `host`, from the most specific
// one, and returns the first pointer that is not null. `multi_label`: the "*" stands for several
// labels.
template <class Find>
auto find_by_wildcard(std::string_view host, const Find& find) -> decltype(find(host, false)) {
  const std::size_t first_dot = host.find('.');
  // No wildcard is longer. Each is written into this one copy, in front of its dot.
  const std::size_t skipped = host.size() - std::min(host.size(), kMaxHostBytes);
  std::string tail(host.substr(skipped));
  for (std::size_t dot = tail.find('.', 1); dot != tail.npos; dot = tail.find('.', dot + 1)) {
    tail[dot - 1] = '*';
    const std::string_view wildcard = std::string_view(tail).substr(dot - 1);
    if (const auto found = find(wildcard, skipped + dot != first_dot)) return found;
  }
  return nullptr;
}

struct HostOwner {
  Claimant holder;
  bool multi_label = false;  // as in Route
  bool closed = false;       // to the Ingresses of other namespaces: it has client certificates
  // The other namespaces whose Ingresses add paths, numbered in the order of their claims.
  std::map<std::string, std::size_t, std::less<>> guests = {};
  std::set<std::string> refused = {};  // namespaces with a restriction that cannot be enforced
  bool operator==(const HostOwner&) const = default;

  // Whether these have the owner's rights. Once a host is on a Gateway, all routes that listeners
  // admit do; gateway_ports.hpp keeps Gateways apart.
  bool permits(std::string_view ns, std::string_view gateway_ns = "") const;
};

// A host is a name or a wildcard, as in Route. "" has no owner.
struct HostOwners {
  // The entry of `host`, or of the most specific wildcard that covers it; null if there is none.
  const HostOwner* find(std::string_view host) const;
  bool permits(std::string_view host, const Claimant& claimant) const;
  // The same, but also true for a guest.
  bool admits(std::string_view host, const Claimant& claimant) const;
  // Returns false if the host belongs to another namespace. An Ingress may then become a guest.
  bool claim(const std::string& host, const Claimant& claimant);
  bool operator==(const HostOwners&) const = default;

  WebPorts ports;  // where owners apply
  std::map<std::string, HostOwner, std::less<>> hosts;
};

void json_fields(api::JsonFields& f, HostOwner& owner);

struct HostClaim {
  api::ObjectPtr object;
  Claimant claimant;
  std::set<std::string> hosts;
};

std::set<std::string> claimed_hosts(networkingv1::Ingress ingress);
// "shop.example" to "*.example".
std::string wildcard_of(const std::string& host);
// The host that from-to-www-redirect redirects to `host`.
std::optional<std::string> www_alias(const std::string& host);
// Parses kHostsAddedAnnotation.
std::map<std::string, WallTime> added_hosts(api::ObjectView object);

struct HostAssignment {
  struct Conflict {
    api::ObjectPtr object;
    std::string host;  // the first of those that it does not get
  };
  HostOwners owners;
  std::vector<Conflict> conflicts;
};
// Gives each host to whoever named it first. Lets other tasks run between claims.
Task<HostAssignment> assign_hosts(std::vector<HostClaim> claims, WebPorts ports);

// A certificate for the HTTPS port, with the SNI names that it is used for. "" is the default.
struct CertificateOffer {
  Claimant claimant;
  std::vector<std::string>* names = nullptr;
};
// Changes the names so that another namespace's certificate never replaces that of a host's owner.
// Of several offers with a name, the proxy uses the first.
void assign_certificates(const HostOwners& owners, const std::vector<CertificateOffer>& offers);

}  // namespace skiff::ingress
