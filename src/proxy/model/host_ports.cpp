#include "model/host_ports.hpp"
#include "skiff/api/helpers/pod.hpp"

namespace skiff::proxy {
namespace {

void add_ports(const api::Value& container, const IpAddress& pod_ip, std::vector<HostPort>& out) {
  const auto in_range = [](std::int64_t port) { return port > 0 && port < 65'536; };
  for (const api::Value& port : container["ports"].items()) {
    const std::int64_t outside = port["hostPort"].as_int();
    const std::int64_t inside = port["containerPort"].as_int();
    const auto protocol = parse_protocol(port["protocol"].as_string());
    if (!in_range(outside) || !in_range(inside) || !protocol) continue;
    HostPort h;
    h.port = static_cast<std::uint16_t>(outside);
    h.protocol = *protocol;
    h.target = {pod_ip, static_cast<std::uint16_t>(inside)};
    const std::string& host_ip = port["hostIP"].as_string();
    if (!host_ip.empty()) {
      const auto address = IpAddress::parse(host_ip);
      if (!address || address->v6 != pod_ip.v6) continue;
      if (!address->unspecified()) h.host_ip = *address;
    }
    out.push_back(h);
  }
}

}  // namespace

namespace {

std::optional<IpAddress> pod_ip_of(const api::Value& status, bool v6) {
  for (const api::Value& ip : status["podIPs"].items()) {
    const auto address = IpAddress::parse(ip["ip"].as_string());
    if (address && address->v6 == v6) return *address;
  }
  const auto only = IpAddress::parse(status["podIP"].as_string());
  if (only && only->v6 == v6) return *only;
  return std::nullopt;
}

}  // namespace

std::vector<HostPort> host_ports(const api::Value& pod, bool v6) {
  std::vector<HostPort> out;
  const std::string& phase = pod["status"]["phase"].as_string();
  const auto ip = pod_ip_of(pod["status"], v6);
  const bool ended = api::is_terminal_phase(phase);
  if (!ip || ended || pod["spec"]["hostNetwork"].as_bool()) return out;
  for (const api::Value& c : pod["spec"]["containers"].items()) add_ports(c, *ip, out);
  for (const api::Value& c : pod["spec"]["initContainers"].items()) add_ports(c, *ip, out);
  return out;
}

}  // namespace skiff::proxy
