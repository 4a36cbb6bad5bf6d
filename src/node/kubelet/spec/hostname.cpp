#include "spec/hostname.hpp"

#include <algorithm>

#include "skiff/lib/base/files.hpp"

namespace skiff::kubelet {

HostName host_name_of(corev1::Pod pod, const std::string& cluster_domain) {
  const auto spec = pod.spec();
  constexpr std::size_t kMaxLabel = 63;
  HostName out;
  const bool overridden = !spec.hostname_override().empty();
  out.host = spec.hostname().empty() ? pod.name() : spec.hostname();
  if (overridden) out.host = spec.hostname_override();
  out.host.resize(std::min(out.host.size(), kMaxLabel));
  while (out.host.ends_with('-') || out.host.ends_with('.')) out.host.pop_back();
  if (!overridden && !spec.subdomain().empty()) {
    out.domain = spec.subdomain() + "." + pod.ns() + ".svc." + cluster_domain;
  }
  return out;
}

std::string hosts_file(corev1::Pod pod, const std::vector<std::string>& pod_ips,
                       const std::string& domain) {
  // Programs and tests recognize a managed file by its first line.
  std::string out = "# Kubernetes-managed hosts file.\n";
  if (pod.spec().host_network()) {
    constexpr std::size_t kMaxBytes = 256U << 20U;  // block lists make the file large
    const Result<std::string> host_entries = files::read("/etc/hosts", kMaxBytes);
    out = "# Kubernetes-managed hosts file (host network).\n" + (host_entries ? *host_entries : "");
  } else {
    out += "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n";
    out += "fe00::0\tip6-localnet\nfe00::0\tip6-mcastprefix\nfe00::1\tip6-allnodes\n";
    out += "fe00::2\tip6-allrouters\n";
    const HostName name = host_name_of(pod, domain);
    for (const std::string& ip : pod_ips) {
      out += ip + "\t" + (name.domain.empty() ? "" : name.full() + "\t") + name.host + "\n";
    }
  }
  if (!pod.spec().host_aliases().empty()) out += "\n# Entries added by HostAliases.\n";
  for (const auto alias : pod.spec().host_aliases()) {
    out += alias.ip();
    for (const auto& name : alias.hostnames()) out += "\t" + name;
    out += "\n";
  }
  return out;
}

}  // namespace skiff::kubelet
