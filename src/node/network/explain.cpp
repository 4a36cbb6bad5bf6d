// Explains which NetworkPolicy blocks a connection.
#include "skiff/node/network/explain.hpp"

#include <netinet/in.h>

#include <algorithm>

#include "policy_model.hpp"
#include "skiff/api/editors/core.hpp"

namespace skiff::network {
namespace {

using PodPtr = api::Ptr<api::corev1::Pod>;
using Policies = std::span<const api::Ptr<api::networkingv1::NetworkPolicy>>;

bool selects(const PolicyPods& group, const PodPtr& pod, const NamespaceLabels& labels_of) {
  if (!pod) return false;
  const bool in_namespace = group.namespaces
                                ? group.namespaces->matches(labels_of(pod->ns()).json())
                                : group.ns == pod->ns();
  return in_namespace && group.pods.matches(pod->labels().json());
}

bool selects(const PolicyBlock& block, const PodPtr& peer) {
  const auto pod = policy_pod(*peer, block.cidr.address.v6);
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

// Names the policies that isolate `pod` in this direction, or returns "" if one allows the
// connection.
std::string denied_by(api::corev1::Pod pod, const PodPtr& peer, const PolicyPod* target,
                      bool ingress, const Connection& c, Policies policies,
                      const NamespaceLabels& labels_of) {
  std::string names;
  for (const auto& document : policies) {
    const Policy policy = parse_policy(*document);
    const bool isolates = policy.ns == pod.ns() && policy.pods.matches(pod.labels().json()) &&
                          (ingress ? policy.ingress : policy.egress);
    if (!isolates) continue;
    names += (names.empty() ? "" : ", ") + document->key().to_string();
    for (const PolicyRule& rule : ingress ? policy.in : policy.out) {
      const bool peer_matches =
          rule.all_peers || c.from_anyone ||
          std::ranges::any_of(rule.pods,
                              [&](const PolicyPods& p) { return selects(p, peer, labels_of); }) ||
          std::ranges::any_of(rule.blocks, [&](const PolicyBlock& b) { return selects(b, peer); });
      const bool port_matches =
          rule.ports.empty() || std::ranges::any_of(rule.ports, [&](const PolicyPort& p) {
            return covers(p, c, target);
          });
      if (peer_matches && port_matches) return "";
    }
  }
  return names;
}

// The pod that cluster DNS or the Ingress proxy is treated as.
PodPtr component_pod_at(const std::string& address, const api::Value& labels) {
  api::Document<api::corev1::Pod> pod;
  pod.edit().metadata().set_namespace("kube-system").set_labels(api::MapView<std::string>(labels));
  pod.edit().status().set_pod_ip(address).pod_ips().add().set_ip(address);
  return PodPtr(api::Object::make(std::move(pod).release()));
}

}  // namespace

std::string dns_denial_reason(const PodPtr& pod, const std::string& address, Policies policies,
                              const NamespaceLabels& labels_of) {
  const PolicyPod target = dns_server(IpAddress());
  std::string names;
  // An IP block with the pod CIDR also allows DNS. The pod's address stands for that range.
  for (const std::string& at : {address, std::string(pod->status().pod_ip())}) {
    const PodPtr dns = component_pod_at(at, wellknown::dns_labels());
    names = denied_by(*pod, dns, &target, false, {pod, dns, 53, IPPROTO_UDP}, policies, labels_of);
    if (names.empty()) return "";
  }
  return "egress from " + pod->key().to_string() + " is limited by NetworkPolicy " + names +
         ", and no egress rule allows UDP port 53 to cluster DNS";
}

std::string denial_reason(const Connection& c, Policies policies,
                          const NamespaceLabels& labels_of) {
  auto destination = policy_pod(*c.to, false);
  if (!destination) destination = policy_pod(*c.to, true);
  const PolicyPod* target = destination ? &*destination : nullptr;
  const std::string port = fmt::format("port {}", c.port);
  if (c.from && !c.from->name().empty()) {  // the Ingress proxy has no name, and no egress rules
    const std::string names = denied_by(*c.from, c.to, target, false, c, policies, labels_of);
    if (!names.empty()) {
      return "egress from " + c.from->key().to_string() + " is limited by NetworkPolicy " + names +
             ", and no egress rule allows " + port + " to the destination";
    }
  }
  if (c.to) {
    const std::string names = denied_by(*c.to, c.from, target, true, c, policies, labels_of);
    if (!names.empty()) {
      return "ingress to " + c.to->key().to_string() + " is limited by NetworkPolicy " + names +
             ", and no ingress rule allows " + port + " from " +
             (c.from_anyone ? "any client" : "the source");
    }
  }
  return "";
}

std::string proxy_denial_reason(Connection c, api::corev1::Node node, Policies policies,
                                const NamespaceLabels& labels_of) {
  std::vector<std::string> sources = {c.to->status().host_ip()};
  for (const IpAddress& address : node_source_addresses(node))
    sources.push_back(address.to_string());
  std::string reason;
  for (const std::string& source : sources) {
    c.from = component_pod_at(source, wellknown::ingress_labels());
    reason = denial_reason(c, policies, labels_of);
    if (reason.empty()) break;
  }
  return reason;
}

}  // namespace skiff::network
