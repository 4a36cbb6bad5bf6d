// Explains which NetworkPolicy blocks a connection.
#include "skiff/network/explain.hpp"

#include <netinet/in.h>

#include <algorithm>

#include "policy_model.hpp"
#include "skiff/api/editors/core.hpp"

namespace skiff::network {
namespace {

using PodPtr = api::Ptr<api::corev1::Pod>;
using Policies = std::span<const api::Ptr<api::networkingv1::NetworkPolicy>>;

bool selects(const PolicyPods& group, const PodPtr& pod, const NamespaceLabels& labels_of) {
  if (!pod || pod->ns().empty()) return false;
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
          rule.all_peers ||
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

// The pod that a component of the host is treated as. Without `ns`, only its address matches.
PodPtr component_pod(const char* ns, const api::Value& labels, const std::string& address) {
  api::Document<api::corev1::Pod> pod;
  pod.edit().metadata().set_namespace(ns).set_labels(api::MapView<std::string>(labels));
  pod.edit().status().set_pod_ip(address).pod_ips().add().set_ip(address);
  return PodPtr(api::Object::make(std::move(pod).release()));
}

bool selects_only_as_pod(const std::vector<PolicyRule>& rules, const PodPtr& pod,
                         const NamespaceLabels& labels_of) {
  const auto by_address = [](const PolicyRule& r) { return r.all_peers || !r.blocks.empty(); };
  if (std::ranges::any_of(rules, by_address)) return false;
  return std::ranges::any_of(rules, [&](const PolicyRule& rule) {
    return std::ranges::any_of(rule.pods,
                               [&](const PolicyPods& p) { return selects(p, pod, labels_of); });
  });
}

}  // namespace

std::vector<std::string> warnings_for_cni(api::networkingv1::NetworkPolicy document,
                                          HostComponents components,
                                          const NamespaceLabels& labels_of) {
  Policy policy = parse_policy(document);
  const PodPtr dns = component_pod("kube-system", dns_labels(), "");
  const PolicyPod dns_ports = dns_server(IpAddress());
  const Connection query{nullptr, dns, 53, IPPROTO_UDP};
  std::erase_if(policy.out, [&](const PolicyRule& rule) {
    return !rule.ports.empty() && std::ranges::none_of(rule.ports, [&](const PolicyPort& p) {
      return covers(p, query, &dns_ports);
    });
  });
  std::vector<std::string> out;
  if (components.dns && policy.egress && selects_only_as_pod(policy.out, dns, labels_of)) {
    out.emplace_back(
        "with --pod-network cni, cluster DNS is not a pod, so selecting kube-system does not allow "
        "it; allow port 53 to any address");
  }
  if (components.ingress_proxy && policy.ingress &&
      selects_only_as_pod(policy.in, component_pod("kube-system", proxy_labels(), ""), labels_of)) {
    out.emplace_back(
        "with --pod-network cni, the built-in Ingress proxy is not a pod, so selecting kube-system "
        "does not allow it; allow the nodes' addresses with an ipBlock");
  }
  return out;
}

std::string dns_denial_reason(const PodPtr& pod, const std::string& address, bool is_pod,
                              Policies policies, const NamespaceLabels& labels_of) {
  const PodPtr dns = component_pod(is_pod ? "kube-system" : "", dns_labels(), address);
  const PolicyPod target = dns_server(IpAddress());
  const std::string names = denied_by(*pod, dns, is_pod ? &target : nullptr, false,
                                      {pod, dns, 53, IPPROTO_UDP}, policies, labels_of);
  if (names.empty()) return "";
  return "egress from " + pod->key().to_string() + " is limited by NetworkPolicy " + names +
         ", and no egress rule allows UDP port 53 to cluster DNS" +
         (is_pod ? ""
                 : ", which is not a pod with --pod-network cni; allow that port to any address");
}

std::string denial_reason(const Connection& c, Policies policies,
                          const NamespaceLabels& labels_of) {
  auto destination = policy_pod(*c.to, false);
  if (!destination) destination = policy_pod(*c.to, true);
  const PolicyPod* target = destination ? &*destination : nullptr;
  const std::string port = "port " + std::to_string(c.port);
  if (c.from) {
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
             ", and no ingress rule allows " + port + " from the source";
    }
  }
  return "";
}

}  // namespace skiff::network
