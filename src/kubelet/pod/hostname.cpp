#include "pod/hostname.hpp"

#include <algorithm>
#include <fstream>
#include <sstream>

namespace skiff::kubelet {

HostName host_name_of(const Value& pod, const std::string& cluster_domain) {
  const Value& spec = pod["spec"];
  constexpr std::size_t kMaxLabel = 63;
  HostName out;
  if (!spec["hostnameOverride"].as_string().empty()) {
    out.host = spec["hostnameOverride"].as_string();
    return out;
  }
  out.host = spec["hostname"].as_string_or(pod["metadata"]["name"].as_string());
  out.host.resize(std::min(out.host.size(), kMaxLabel));
  while (out.host.ends_with('-') || out.host.ends_with('.')) out.host.pop_back();
  if (const std::string& subdomain = spec["subdomain"].as_string(); !subdomain.empty()) {
    out.domain =
        subdomain + "." + pod["metadata"]["namespace"].as_string() + ".svc." + cluster_domain;
  }
  return out;
}

std::string hosts_file(const Value& pod, const std::vector<std::string>& pod_ips,
                       const std::string& domain) {
  // Programs and tests tell a managed file by its first line.
  std::string out = "# Kubernetes-managed hosts file.\n";
  if (is_host_network(pod)) {
    std::ifstream in("/etc/hosts");
    std::stringstream of_host;
    of_host << in.rdbuf();
    out = "# Kubernetes-managed hosts file (host network).\n" + of_host.str() + "\n";
  } else {
    out += "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n";
    out += "fe00::0\tip6-localnet\nfe00::0\tip6-mcastprefix\nfe00::1\tip6-allnodes\n";
    out += "fe00::2\tip6-allrouters\n";
    const HostName name = host_name_of(pod, domain);
    for (const std::string& ip : pod_ips) {
      out += ip + "\t" + (name.domain.empty() ? "" : name.full() + "\t") + name.host + "\n";
    }
  }
  for (const Value& alias : pod["spec"]["hostAliases"].items()) {
    out += alias["ip"].as_string();
    for (const Value& name : alias["hostnames"].items()) out += "\t" + name.as_string();
    out += "\n";
  }
  return out;
}

}  // namespace skiff::kubelet
