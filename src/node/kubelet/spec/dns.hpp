// Builds a pod's /etc/resolv.conf from its dnsPolicy and dnsConfig.
#pragma once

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

}  // namespace skiff::kubelet
