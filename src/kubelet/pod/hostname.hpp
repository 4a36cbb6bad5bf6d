// Determines a pod's hostname.
#pragma once

#include <string>
#include <vector>

#include "pod/pod.hpp"

namespace skiff::kubelet {

struct HostName {
  std::string host;
  std::string domain;  // that the name is in; "" for none
  std::string full() const { return domain.empty() ? host : host + "." + domain; }
};
HostName host_name_of(const Value& pod, const std::string& cluster_domain);

// The text of the pod's /etc/hosts. Reads the host's for a pod on its network: blocking.
std::string hosts_file(const Value& pod, const std::vector<std::string>& pod_ips,
                       const std::string& domain);

}  // namespace skiff::kubelet
