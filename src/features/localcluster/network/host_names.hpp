// Makes names mean in a local cluster what they mean on the host. A name that leads to the host's
// loopback interface resolves to kHostAddress, where the cluster's forwarded ports are too, so an
// Ingress has one URL for browsers and pods. Most functions block on files of the host.
#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "skiff/features/localcluster/local_cluster.hpp"
#include "skiff/node/dns/relay.hpp"

namespace skiff::localcluster {

// Another name for kHostName, unless the host or its container engine defines it.
inline constexpr const char* kDockerHostName = "host.docker.internal";

class HostNames {
 public:
  // The response to a DNS query that the host would answer without its name servers: from
  // /etc/hosts, as it is now, or for a name below localhost.
  std::optional<std::string> answer(std::string_view query);
  // Corrects a response of the host's name servers, such as one for NAME.127.0.0.1.nip.io.
  static std::string translate(std::string_view query, std::string response);

 private:
  std::vector<netlink::IpAddress> addresses_of(const std::string& name) const;

  dns::HostAddresses hosts_;
  std::filesystem::file_time_type hosts_modified_;
};

// In lower case, without a final dot.
std::vector<std::string> host_search_domains();

// The file in the cluster's directory to which each node's /etc/resolv.conf links.
inline constexpr const char* kNodeResolvConf = "resolv.conf";
// Writes that file if the host's search domains have changed.
Result<void> update_node_resolv_conf(const LocalCluster& cluster,
                                     const LocalClusterSettings& settings);

// The names and addresses under which the host and other clusters reach the API server.
std::vector<std::string> api_server_names(const LocalClusterSettings& settings);

// One line for each of the cluster's ranges that hides a route of the host, or a host in
// /etc/hosts.
std::vector<std::string> range_overlaps(const LocalClusterSettings& settings);

}  // namespace skiff::localcluster
