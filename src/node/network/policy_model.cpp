#include "policy_model.hpp"

#include <netinet/in.h>

#include <algorithm>

#include "skiff/api/helpers/pod.hpp"
#include "skiff/lib/linux/ranges.hpp"

namespace skiff::network {

using api::LabelSelector;
using api::networkingv1::NetworkPolicy;
namespace corev1 = api::corev1;
namespace networkingv1 = api::networkingv1;

namespace {

std::optional<std::uint8_t> protocol_of(corev1::Protocol protocol) {
  if (protocol.empty() || protocol == corev1::Protocol::kTCP) return IPPROTO_TCP;
  if (protocol == corev1::Protocol::kUDP) return IPPROTO_UDP;
  if (protocol == corev1::Protocol::kSCTP) return IPPROTO_SCTP;
  return std::nullopt;
}

// An invalid selector matches nothing, like an absent one.
LabelSelector selector_of(api::metav1::LabelSelector document) {
  const auto selector = LabelSelector::from(document.json());
  return selector ? *selector : LabelSelector::from(api::Value()).value();
}

bool is_valid_port(std::int64_t port) { return port > 0 && port < 65'536; }

void add_port(networkingv1::NetworkPolicyPort entry, std::vector<PolicyPort>& ports) {
  const auto protocol = protocol_of(entry.protocol());
  if (!protocol) return;
  PolicyPort p;
  p.protocol = *protocol;
  if (entry.port().is_string()) {
    p.name = entry.port().as_string();
  } else if (entry.has_port()) {
    const std::int64_t first = entry.port().as_int();
    const std::int64_t last = entry.has_end_port() ? entry.end_port() : first;
    if (!is_valid_port(first) || !is_valid_port(last)) return;
    p.first = static_cast<std::uint16_t>(first);
    p.last = static_cast<std::uint16_t>(last);
  }
  ports.push_back(std::move(p));
}

void add_peer(networkingv1::NetworkPolicyPeer peer, const std::string& ns, PolicyRule& rule) {
  if (peer.has_ip_block()) {
    const auto cidr = Prefix::parse(peer.ip_block().cidr());
    if (!cidr) return;
    PolicyBlock block{*cidr, {}};
    for (const auto& text : peer.ip_block().except()) {
      const auto except = Prefix::parse(text);
      if (!except) return;  // skipping only the exception would allow its addresses
      if (except->address.v6 == cidr->address.v6) block.except.push_back(*except);
    }
    rule.blocks.push_back(std::move(block));
    return;
  }
  PolicyPods pods;
  if (peer.has_namespace_selector()) {
    pods.namespaces = selector_of(peer.namespace_selector());
  } else {
    pods.ns = ns;
  }
  if (peer.has_pod_selector()) pods.pods = selector_of(peer.pod_selector());
  rule.pods.push_back(std::move(pods));
}

void add_rule(api::ListView<networkingv1::NetworkPolicyPeer> peers,
              api::ListView<networkingv1::NetworkPolicyPort> ports, const std::string& ns,
              std::vector<PolicyRule>& rules) {
  PolicyRule rule;
  rule.all_peers = peers.empty();
  for (const auto peer : peers) add_peer(peer, ns, rule);
  for (const auto port : ports) add_port(port, rule.ports);
  // If all its ports are invalid, the rule would allow every port.
  if (!rule.ports.empty() || ports.empty()) rules.push_back(std::move(rule));
}

}  // namespace

std::vector<IpAddress> claimed_addresses(corev1::Pod pod) {
  if (api::is_pod_terminal(pod) || pod.spec().host_network()) return {};
  const corev1::PodStatus status = pod.status();
  std::vector<IpAddress> out;
  for (const auto entry : status.pod_ips()) {
    if (const auto address = IpAddress::parse(entry.ip())) out.push_back(*address);
  }
  const auto primary = IpAddress::parse(status.pod_ip());
  if (out.empty() && primary) out.push_back(*primary);
  return out;
}

std::string PolicyPods::to_string() const {
  const auto text = [](const LabelSelector& s) {
    return s.selects_nothing() ? std::string("!") : s.to_string();
  };
  return ns + "|" + (namespaces ? "{" + text(*namespaces) + "}" : "") + "|" + text(pods);
}

Policy parse_isolation(NetworkPolicy document) {
  const auto spec = document.spec();
  const auto types = spec.policy_types();
  Policy p;
  p.ns = document.ns();
  p.pods = selector_of(spec.pod_selector());
  p.ingress = types.empty() || types.contains(networkingv1::PolicyType::kIngress);
  p.egress =
      types.empty() ? !spec.egress().empty() : types.contains(networkingv1::PolicyType::kEgress);
  return p;
}

Policy parse_policy(NetworkPolicy document) {
  Policy p = parse_isolation(document);
  if (p.ingress) {
    for (const auto rule : document.spec().ingress())
      add_rule(rule.from(), rule.ports(), p.ns, p.in);
  }
  if (p.egress) {
    for (const auto rule : document.spec().egress()) add_rule(rule.to(), rule.ports(), p.ns, p.out);
  }
  return p;
}

std::optional<PolicyPod> policy_pod(corev1::Pod pod, bool v6, const std::vector<IpAddress>& given) {
  const auto addresses = given.empty() ? claimed_addresses(pod) : given;
  const auto address = std::ranges::find(addresses, v6, &IpAddress::v6);
  if (address == addresses.end()) return std::nullopt;
  PolicyPod p{*address, pod.labels().json(), {}, pod.uid()};
  for (const auto containers : {pod.spec().containers(), pod.spec().init_containers()}) {
    for (const auto container : containers) {
      for (const auto port : container.ports()) {
        const auto protocol = protocol_of(port.protocol());
        if (!protocol || port.name().empty() || !is_valid_port(port.container_port())) continue;
        p.ports.push_back(
            {port.name(), *protocol, static_cast<std::uint16_t>(port.container_port())});
      }
    }
  }
  return p;
}

PolicyPod dns_server(const IpAddress& address) {
  PolicyPod pod{address, wellknown::dns_labels(), {}};
  pod.ports = {{"dns", IPPROTO_UDP, 53}, {"dns-tcp", IPPROTO_TCP, 53}};
  return pod;
}

std::vector<IpAddress> node_source_addresses(api::corev1::Node node) {
  std::vector<IpAddress> out;
  for (const auto entry : node.status().addresses()) {
    if (const auto address = IpAddress::parse(entry.address())) out.push_back(*address);
  }
  for (const auto& cidr : node.spec().pod_cidrs()) {
    const auto range = Prefix::parse(cidr);
    if (range) out.push_back(netlink::nth_address(*range, 1));
  }
  return out;
}

}  // namespace skiff::network
