// Determines a pod's hostname.
#pragma once

#include <string>
#include <vector>

#include "common/pod.hpp"

namespace skiff::kubelet {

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
