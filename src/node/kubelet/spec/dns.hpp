// Builds a pod's /etc/resolv.conf from its dnsPolicy and dnsConfig.
#pragma once

#include "common/pod.hpp"
#include "skiff/lib/linux/resolv_conf.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::kubelet {

struct PodDns {
  runtime::DnsConfig config;
  // A message about omitted entries, for an Event; "" if all fit.
  std::string omitted;
};

// `host` is the node's configuration. Pods with dnsPolicy Default use it, and others append its
// search domains to the cluster's.
PodDns pod_dns(corev1::Pod pod, const Options& options, const sys::ResolvConf& host);

}  // namespace skiff::kubelet
