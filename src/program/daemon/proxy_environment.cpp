#include "skiff/program/daemon/proxy_environment.hpp"

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"

namespace skiff::daemon {

void exempt_cluster_from_proxy(const NodeOptions& node, const std::string& joined_server) {
  std::vector<std::string> list{".svc", "." + node.cluster.domain,
                                node.cluster.cluster_cidr.to_string(),
                                node.cluster.service_cidr.to_string(), comma_separated(node.ips)};
  if (node.binds_one_address()) list.push_back(node.bind_address.to_string());
  if (const auto server = http::Url::parse(joined_server)) list.push_back(server->host);
  std::erase(list, "");
  http::set_proxy_exceptions(join(list, ","));
}

}  // namespace skiff::daemon
