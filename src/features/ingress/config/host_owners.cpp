#include "config/host_owners.hpp"

#include <algorithm>

#include "nginx/annotations.hpp"
#include "skiff/base/pacer.hpp"
#include "skiff/base/text.hpp"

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
  return owners.permits(host, claimant) &&
         (claimant.gateway_ns.empty() || owners.permits(host, {claimant.gateway_ns, ""}));
}

}  // namespace

bool HostOwner::permits(std::string_view ns, std::string_view gateway_ns) const {
  const std::string& gateway = holder.gateway_ns;
  return shared || ns == holder.ns ||
         (!gateway.empty() && (ns == gateway || gateway_ns == gateway));
}

const HostOwner* HostOwners::find(std::string_view host) const {
  if (hosts.empty()) return nullptr;
  if (const auto exact = hosts.find(host); exact != hosts.end()) return &exact->second;
  const std::size_t first = host.find('.');
  for (std::size_t dot = first; dot != std::string_view::npos; dot = host.find('.', dot + 1)) {
    const auto found = hosts.find("*" + std::string(host.substr(dot)));
    if (found != hosts.end() && (dot == first || found->second.multi_label)) return &found->second;
  }
  return nullptr;
}

bool HostOwners::permits(std::string_view host, const Claimant& claimant) const {
  const HostOwner* owner = find(host);
  return owner == nullptr || owner->permits(claimant.ns, claimant.gateway_ns);
}

bool HostOwners::claim(const std::string& host, const Claimant& claimant, bool shared) {
  if (host.empty()) return true;
  const HostOwner* earlier = find(host);
  if (earlier != nullptr && !earlier->permits(claimant.ns, claimant.gateway_ns)) return false;
  // Each name below a shared wildcard gets an owner of its own.
  const Claimant& holder = earlier == nullptr || earlier->shared ? claimant : earlier->holder;
  HostOwner& owner = hosts.try_emplace(host, HostOwner{holder}).first->second;
  owner.multi_label |= !claimant.gateway_ns.empty();
  if (claimant.ns != owner.holder.ns) return true;
  owner.shared |= shared;
  if (owner.holder.gateway_ns.empty()) owner.holder.gateway_ns = claimant.gateway_ns;
  return true;
}

void HostOwners::refuse(const std::string& host) {
  const HostOwner* owner = find(host);
  hosts.try_emplace(host, owner != nullptr ? *owner : HostOwner()).first->second.refused = true;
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
    for (const std::string& host : tls.hosts()) {
      if (!host.starts_with('*')) out.insert(host);
    }
  }
  return out;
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
    const api::metav1::PartialObjectMetadata object(claim.object->root());
    const bool shared = object.annotations()[kSharedHostsAnnotation] == "true";
    for (const std::string& host : entry.second) out.owners.claim(host, claim.claimant, shared);
    if (work.add(entry.second.size())) co_await yield();
  }
  // Only now, because a later object of the owner may share the host.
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
    std::erase_if(*offer.names, [&](const std::string& name) {
      by_namespace.emplace(std::pair(offer.claimant.ns, name), &offer);
      return !owners.permits(name, offer.claimant);
    });
    for (const std::string& name : *offer.names) by_name.emplace(name, &offer);
  }
  for (const auto& [host, owner] : owners.hosts) {
    const std::size_t dot = host.find('.');
    if (dot == std::string::npos || by_name.contains(host)) continue;
    const std::string wildcard = "*" + host.substr(dot);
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
