#include "config/host_owners.hpp"

#include <algorithm>

#include "nginx/annotations.hpp"
#include "skiff/lib/base/pacer.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::ingress {
namespace {

// Hosts by the time of their claim, whether they are wildcards, and the index of their HostClaim.
// A wildcard does not take the names that were claimed at the same time.
using ClaimOrder = std::map<std::tuple<WallTime, bool, std::size_t>, std::vector<std::string>>;

void add_in_order(const HostClaim& claim, std::size_t index, ClaimOrder& order) {
  const api::metav1::PartialObjectMetadata object(claim.object->root());
  const Result<WallTime> created = parse_time(object.metadata().creation_timestamp());
  std::map<std::string, WallTime> added = added_hosts(object);
  for (const std::string& host : claim.hosts) {
    const WallTime since = std::max(created ? *created : WallTime::max(), added[host]);
    order[{since, host.starts_with('*'), index}].push_back(host);
  }
}

// A route also needs the listener of its Gateway.
bool is_granted(const HostOwners& owners, const std::string& host, const Claimant& claimant) {
  return owners.admits(host, claimant) &&
         (claimant.gateway_ns.empty() ||
          owners.permits(host, {claimant.gateway_ns, claimant.gateway_ns}));
}

}  // namespace

bool HostOwner::permits(std::string_view ns, std::string_view gateway_ns) const {
  const std::string& gateway = holder.gateway_ns;
  return ns == holder.ns || (!gateway.empty() && (ns == gateway || !gateway_ns.empty()));
}

const HostOwner* HostOwners::find(std::string_view host) const {
  if (hosts.empty()) return nullptr;
  if (const auto exact = hosts.find(host); exact != hosts.end()) return &exact->second;
  return find_by_wildcard(host, [&](std::string_view wildcard, bool multi_label) {
    const auto found = hosts.find(wildcard);
    const bool covers = found != hosts.end() && (!multi_label || found->second.multi_label);
    return covers ? &found->second : nullptr;
  });
}

bool HostOwners::permits(std::string_view host, const Claimant& claimant) const {
  const HostOwner* owner = find(host);
  return owner == nullptr || owner->permits(claimant.ns, claimant.gateway_ns);
}

bool HostOwners::admits(std::string_view host, const Claimant& claimant) const {
  const HostOwner* owner = find(host);
  return owner == nullptr || owner->permits(claimant.ns, claimant.gateway_ns) ||
         (claimant.gateway_ns.empty() && owner->guests.contains(claimant.ns));
}

bool HostOwners::claim(const std::string& host, const Claimant& claimant) {
  if (host.empty()) return true;
  const HostOwner first{claimant};
  const HostOwner* earlier = find(host);
  if (earlier == nullptr) earlier = &first;
  const bool is_owner = earlier->permits(claimant.ns, claimant.gateway_ns);
  const bool has_gateway = !claimant.gateway_ns.empty() || !earlier->holder.gateway_ns.empty();
  if (has_gateway && !admits(host, claimant)) return false;
  HostOwner& owner = hosts.try_emplace(host, *earlier).first->second;
  if (!is_owner) owner.guests.emplace(claimant.ns, owner.guests.size());
  owner.multi_label |= !claimant.gateway_ns.empty();
  if (owner.holder.gateway_ns.empty()) owner.holder.gateway_ns = claimant.gateway_ns;
  return is_owner;
}

std::set<std::string> claimed_hosts(networkingv1::Ingress ingress) {
  const bool has_aliases =
      ingress.annotations()[std::string(nginx::kPrefix) + "from-to-www-redirect"] == "true";
  std::set<std::string> out;
  for (const auto rule : ingress.spec().rules()) {
    out.insert(rule.host());
    if (const auto alias = www_alias(rule.host()); alias && has_aliases) out.insert(*alias);
  }
  if (out.erase("") == 0 && !ingress.spec().default_backend().is_set()) return out;
  // These are served without a rule. Many namespaces may list the same wildcard certificate.
  for (const auto tls : ingress.spec().tls()) {
    for (const auto& host : tls.hosts()) {
      if (!host.starts_with('*')) out.insert(host);
    }
  }
  return out;
}

std::string wildcard_of(const std::string& host) {
  return "*" + host.substr(std::min(host.find('.'), host.size()));
}

std::optional<std::string> www_alias(const std::string& host) {
  if (host.empty() || host.starts_with('*')) return std::nullopt;
  return host.starts_with("www.") ? host.substr(4) : "www." + host;
}

std::map<std::string, WallTime> added_hosts(api::ObjectView object) {
  std::map<std::string, WallTime> out;
  for (std::string_view entry : split_nonempty(object.annotations()[kHostsAddedAnnotation], ",")) {
    const std::string_view host = next_token(entry, '=');
    if (const Result<WallTime> time = parse_time(entry)) out.emplace(host, *time);
  }
  return out;
}

Task<HostAssignment> assign_hosts(std::vector<HostClaim> claims, WebPorts ports) {
  YieldCounter work(2000);
  ClaimOrder order;
  for (std::size_t i = 0; i < claims.size(); ++i) {
    add_in_order(claims[i], i, order);
    if (work.add(claims[i].hosts.size())) co_await yield();
  }
  HostAssignment out;
  out.owners.ports = ports;
  for (const auto& entry : order) {
    const HostClaim& claim = claims[std::get<2>(entry.first)];
    for (const std::string& host : entry.second) out.owners.claim(host, claim.claimant);
    if (work.add(entry.second.size())) co_await yield();
  }
  // Only now, because a later object of the owner may put the host on a Gateway.
  for (const HostClaim& claim : claims) {
    for (const std::string& host : claim.hosts) {
      if (is_granted(out.owners, host, claim.claimant)) continue;
      out.conflicts.push_back({claim.object, host});
      break;
    }
    if (work.add(claim.hosts.size())) co_await yield();
  }
  co_return out;
}

void assign_certificates(const HostOwners& owners, const std::vector<CertificateOffer>& offers) {
  std::map<std::string, const CertificateOffer*> by_name;
  std::map<std::pair<std::string, std::string>, const CertificateOffer*> by_namespace;
  for (const CertificateOffer& offer : offers) {
    for (const std::string& name : *offer.names) {
      by_namespace.emplace(std::pair(offer.claimant.ns, name), &offer);
    }
  }
  for (const CertificateOffer& offer : offers) {
    std::erase_if(*offer.names, [&](const std::string& name) {
      const HostOwner* owner = owners.find(name);
      if (owner == nullptr || owners.permits(name, offer.claimant)) return false;
      // Another namespace's Ingress may supply the certificate of a host that has none.
      const Claimant& holder = owner->holder;
      const std::string wildcard = wildcard_of(name);
      return !holder.gateway_ns.empty() || !offer.claimant.gateway_ns.empty() ||
             by_namespace.contains({holder.ns, name}) ||
             by_namespace.contains({holder.ns, wildcard}) || by_name.contains(wildcard);
    });
    for (const std::string& name : *offer.names) by_name.emplace(name, &offer);
  }
  for (const auto& [host, owner] : owners.hosts) {
    if (by_name.contains(host)) continue;
    const std::string wildcard = wildcard_of(host);
    const auto used = by_name.find(wildcard);
    if (used != by_name.end() && owners.permits(host, used->second->claimant)) continue;
    auto own = by_namespace.find({owner.holder.ns, wildcard});
    if (own == by_namespace.end()) own = by_namespace.find({owner.holder.gateway_ns, wildcard});
    if (own == by_namespace.end() && used != by_name.end()) {
      own = by_namespace.find({owner.holder.gateway_ns, ""});
    }
    if (own != by_namespace.end()) own->second->names->push_back(host);
  }
}

}  // namespace skiff::ingress
