// A pod's hostname, its /etc/hosts, and its /etc/resolv.conf from dnsPolicy and dnsConfig.
#pragma once

#include <string>
#include <vector>

#include "common/pod.hpp"
#include "skiff/lib/linux/resolv_conf.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

struct PodDns {
  runtime::DnsConfig config;
  std::vector<std::pair<std::string, std::string>> warnings;  // reasons and messages of Events
};

// `host` is the node's configuration. Pods with dnsPolicy Default use it, and others append its
// search domains to the cluster's.
PodDns pod_dns(corev1::Pod pod, const Options& options, const sys::ResolvConf& host);

struct HostName {
  std::string host;
  std::string domain;  // "" if the pod has no subdomain
  std::string full() const { return domain.empty() ? host : host + "." + domain; }
};
HostName host_name_of(corev1::Pod pod, const std::string& cluster_domain);

// The text of the pod's /etc/hosts. Blocking: reads the host's file for a pod with hostNetwork.
std::string hosts_file(corev1::Pod pod, const std::vector<std::string>& pod_ips,
                       const std::string& domain);

}  // namespace skiff::kubelet
