#include "model/host_ports.hpp"

#include "skiff/api/helpers/pod.hpp"

namespace skiff::proxy {
namespace {

void add_ports(corev1::Container container, const IpAddress& pod_ip, std::vector<HostPort>& out) {
  for (const auto port : container.ports()) {
    const auto protocol = protocol_of(port.protocol());
    if (!is_valid_port(port.host_port()) || !is_valid_port(port.container_port()) || !protocol)
      continue;
    HostPort h;
    h.port = static_cast<std::uint16_t>(port.host_port());
    h.protocol = *protocol;
    h.target = {pod_ip, static_cast<std::uint16_t>(port.container_port())};
    if (!port.host_ip().empty()) {
      const auto address = IpAddress::parse(port.host_ip());
      if (!address || address->v6 != pod_ip.v6) continue;
      if (!address->unspecified()) h.host_ip = *address;
    }
    out.push_back(h);
  }
}

std::optional<IpAddress> pod_ip_of(corev1::PodStatus status, bool v6) {
  for (const auto entry : status.pod_ips()) {
    const auto address = IpAddress::parse(entry.ip());
    if (address && address->v6 == v6) return *address;
  }
  const auto primary = IpAddress::parse(status.pod_ip());
  if (primary && primary->v6 == v6) return *primary;
  return std::nullopt;
}

}  // namespace

std::vector<HostPort> host_ports(corev1::Pod pod, bool v6) {
  std::vector<HostPort> out;
  const auto ip = pod_ip_of(pod.status(), v6);
  if (!ip || api::is_pod_terminal(pod) || pod.spec().host_network()) return out;
  for (const auto container : pod.spec().containers()) add_ports(container, *ip, out);
  for (const auto container : pod.spec().init_containers()) add_ports(container, *ip, out);
  return out;
}

}  // namespace skiff::proxy
