#include "spec/dns.hpp"

#include <algorithm>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubelet {
namespace {

// Resolvers read no more than three servers (resolv.conf(5)); the limits of search domains are
// those Kubernetes documents.
constexpr std::size_t kMaxServers = 3, kMaxSearches = 32, kMaxSearchBytes = 2048;
constexpr std::size_t kMaxDomainBytes = 253;  // some versions of glibc abort on a longer one

void add_once(std::vector<std::string>& list, const std::string& item) {
  if (std::ranges::find(list, item) == list.end()) list.push_back(item);
}

std::string_view name_of_option(std::string_view option) {
  return option.substr(0, option.find(':'));
}

// The later setting of an option wins.
void drop_overridden(std::vector<std::string>& options) {
  std::set<std::string_view> seen;
  std::vector<std::string> kept;
  for (auto it = options.rbegin(); it != options.rend(); ++it) {
    if (seen.insert(name_of_option(*it)).second) kept.push_back(*it);
  }
  options.assign(kept.rbegin(), kept.rend());
}

bool wants_cluster_dns(corev1::Pod pod) {
  const auto policy = pod.spec().dns_policy();
  if (policy == corev1::DNSPolicy::kClusterFirstWithHostNet) return true;
  return (policy.empty() || policy == corev1::DNSPolicy::kClusterFirst) &&
         !pod.spec().host_network();
}

// Loopback and link-local addresses mean something else in a pod's network namespace.
bool is_host_only(const std::string& server) {
  return server.starts_with("127.") || server == "::1" || server.find('%') != std::string::npos;
}

void truncate_to_limits(PodDns& out) {
  runtime::DnsConfig& dns = out.config;
  if (dns.servers.size() > kMaxServers) {
    dns.servers.resize(kMaxServers);
    out.warnings.emplace_back("DNSConfigForming",
                              "Nameserver limits were exceeded, some nameservers have been "
                              "omitted, the applied nameserver line is: " +
                                  join(dns.servers, " "));
  }
  const std::size_t wanted = dns.searches.size();
  std::erase_if(dns.searches, [](const auto& s) {
    return s.size() - (s.ends_with('.') ? 1 : 0) > kMaxDomainBytes;
  });
  std::size_t bytes = 0, kept = 0;
  for (; kept < std::min(dns.searches.size(), kMaxSearches); ++kept) {
    bytes += dns.searches[kept].size() + (kept == 0 ? 0 : 1);
    if (bytes > kMaxSearchBytes) break;
  }
  if (kept == wanted) return;
  dns.searches.resize(kept);
  out.warnings.emplace_back("DNSConfigForming",
                            "Search Line limits were exceeded, some search paths have been "
                            "omitted, the applied search line is: " +
                                join(dns.searches, " "));
}

}  // namespace

PodDns pod_dns(corev1::Pod pod, const Options& options, const sys::ResolvConf& host) {
  PodDns out;
  runtime::DnsConfig& dns = out.config;
  if (wants_cluster_dns(pod) && !options.cluster_dns.empty()) {
    const std::string& domain = options.cluster_domain;
    dns.servers = split_nonempty<std::string>(options.cluster_dns, ",");
    dns.searches = {pod.ns() + ".svc." + domain, "svc." + domain, domain};
    for (const std::string& search : host.searches) add_once(dns.searches, search);
    dns.options = {"ndots:5"};
  } else if (pod.spec().dns_policy() != corev1::DNSPolicy::kNone) {
    if (wants_cluster_dns(pod)) {
      out.warnings.emplace_back(
          "MissingClusterDNS",
          "The node has no cluster DNS address, so the pod gets the DNS policy Default");
    }
    for (const std::string& server : host.servers) {
      if (pod.spec().host_network() || !is_host_only(server)) add_once(dns.servers, server);
    }
    // Cluster DNS runs on the host, and forwards to those that the pod cannot reach.
    if (dns.servers.empty() && !host.servers.empty()) {
      dns.servers = split_nonempty<std::string>(options.cluster_dns, ",");
    }
    for (const std::string& search : host.searches) add_once(dns.searches, search);
    dns.options = host.options;
  }
  const auto extra = pod.spec().dns_config();
  for (const auto& server : extra.nameservers()) add_once(dns.servers, server);
  for (const auto& search : extra.searches()) add_once(dns.searches, search);
  for (const auto option : extra.options()) {
    dns.options.push_back(option.name() + (option.value().empty() ? "" : ":" + option.value()));
  }
  drop_overridden(dns.options);
  truncate_to_limits(out);
  return out;
}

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
