// Explains which NetworkPolicy blocks a connection.
#include "skiff/network/explain.hpp"

#include <algorithm>

#include "policy_model.hpp"

namespace skiff::network {
namespace {

using api::ObjectPtr;

struct PolicyPeer {
  const api::Object* object = nullptr;  // null: outside
  std::optional<PolicyPod> pod;
};

bool is_in(const PolicyPods& group, const PolicyPeer& peer, const NamespaceLabels& labels_of) {
  if (peer.object == nullptr) return false;
  const bool there = group.namespaces ? group.namespaces->matches(labels_of(peer.object->ns()))
                                      : group.ns == peer.object->ns();
  return there && group.pods.matches(peer.object->labels());
}

bool is_in(const PolicyBlock& block, const PolicyPeer& peer) {
  if (peer.object == nullptr) return false;
  const auto pod = policy_pod(peer.object->root(), block.cidr.address.v6);
  return pod && block.cidr.contains(pod->address) &&
         std::ranges::none_of(block.except,
                              [&](const Prefix& p) { return p.contains(pod->address); });
}

bool covers(const PolicyPort& port, const Connection& c, const PolicyPod* target) {
  if (port.protocol != c.protocol) return false;
  if (port.name.empty()) return port.first == 0 || (port.first <= c.port && c.port <= port.last);
  return target != nullptr && std::ranges::any_of(target->ports, [&](const NamedPort& named) {
           return named.name == port.name && named.port == c.port && named.protocol == c.protocol;
         });
}

// The policies that close `own` in this direction, when none of them lets the connection through.
std::string denied_by(const api::Object& own, const PolicyPeer& other, const PolicyPod* target,
                      bool ingress, const Connection& c, std::span<const ObjectPtr> policies,
                      const NamespaceLabels& labels_of) {
  std::string names;
  for (const ObjectPtr& document : policies) {
    const Policy policy = parse_policy(document->root());
    const bool concerns = policy.ns == own.ns() && policy.pods.matches(own.labels()) &&
                          (ingress ? policy.ingress : policy.egress);
    if (!concerns) continue;
    names += (names.empty() ? "" : ", ") + document->key().to_string();
    for (const PolicyRule& rule : ingress ? policy.in : policy.out) {
      const bool whom =
          rule.anyone ||
          std::ranges::any_of(rule.pods,
                              [&](const PolicyPods& p) { return is_in(p, other, labels_of); }) ||
          std::ranges::any_of(rule.blocks, [&](const PolicyBlock& b) { return is_in(b, other); });
      const bool port = rule.ports.empty() ||
                        std::ranges::any_of(
                            rule.ports, [&](const PolicyPort& p) { return covers(p, c, target); });
      if (whom && port) return "";
    }
  }
  return names;
}

PolicyPeer peer_of(const api::Object* pod) {
  if (pod == nullptr) return {};
  auto known = policy_pod(pod->root(), false);
  if (!known) known = policy_pod(pod->root(), true);
  return {pod, std::move(known)};
}

}  // namespace

std::string denial_reason(const Connection& c, std::span<const ObjectPtr> policies,
                          const NamespaceLabels& labels_of) {
  const PolicyPeer from = peer_of(c.from);
  const PolicyPeer to = peer_of(c.to);
  const PolicyPod* target = to.pod ? &*to.pod : nullptr;
  const std::string port = "port " + std::to_string(c.port);
  if (c.from != nullptr) {
    const std::string names = denied_by(*c.from, to, target, false, c, policies, labels_of);
    if (!names.empty()) {
      return "egress from " + c.from->key().to_string() + " is limited by NetworkPolicy " + names +
             ", and no egress rule allows " + port + " to the destination";
    }
  }
  if (c.to != nullptr) {
    const std::string names = denied_by(*c.to, from, target, true, c, policies, labels_of);
    if (!names.empty()) {
      return "ingress to " + c.to->key().to_string() + " is limited by NetworkPolicy " + names +
             ", and no ingress rule allows " + port + " from the source";
    }
  }
  return "";
}

}  // namespace skiff::network
