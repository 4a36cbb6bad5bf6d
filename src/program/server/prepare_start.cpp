#include "prepare_start.hpp"

#include <unistd.h>

#include "skiff/program/agent/addresses.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/storage/store/format.hpp"

namespace skiff::server {
namespace {

agent::WorkerAddresses choose_node_ips(daemon::NodeOptions& node) {
  const netlink::Ranges& pods = node.cluster.cluster_cidr;
  daemon::Addresses& ips = node.ips;
  agent::WorkerAddresses out;
  out.node_ip_detected = ips.empty() && node.runs_pod_network();
  if (ips.empty()) agent::add_node_ip(ips, agent::host_address("skiff0", pods.list[0].address.v6));
  if (!ips.empty()) {
    if (pods.of(!ips[0].v6)) agent::add_node_ip(ips, agent::host_address("skiff0", !ips[0].v6));
  } else if (!node.runs_pod_network() || node.cluster.uses_cni()) {
    agent::add_node_ip(ips, "127.0.0.1");
  } else {
    // A machine without a link uses the pod bridge's address, which it and its pods can reach.
    for (const netlink::Prefix& range : pods.list) ips.push_back(netlink::nth_address(range, 1));
    out.node_addresses = ips;
  }
  return out;
}

}  // namespace

Result<HostChoices> prepare_start(ServerOptions& options) {
  daemon::NodeOptions& node = options.node;
  const membership::Options& state = options.membership;
  SKIFF_CHECK(membership::assume_release(options.release));
  SKIFF_CHECK(state.encryption.check_resources());
  SKIFF_CHECK(options.load_files());
  HostChoices host;
  host.ipv6_only = agent::choose_ip_family(node);
  if (node.advertise_address && node.advertised_ip() != node.advertise_address) {
    return bad_request(fmt::format(
        "--advertise-address {}: expected the IP family of the first range of --service-cidr",
        node.advertise_address->to_string()));
  }
  if (node.cluster.uses_ipv6()) node.listen_on_ipv6();
  if (state.join.server.empty()) SKIFF_CHECK(agent::check_cidrs_of_new_cluster(node));
  host.addresses = choose_node_ips(node);
  for (const auto& feature : node.features) {
    SKIFF_CHECK(feature->add_controllers(node, options.controllers.additional));
  }
  if (state.uses_sqlite()) SKIFF_CHECK(store::reject_obsolete_database(state.sqlite.path));
  if (::access((node.data_dir + "/pki").c_str(), F_OK) != 0) {
    SKIFF_CHECK(daemon::check_port_is_free(node.bind_address, node.https_port, "--https-port"));
  }
  return host;
}

}  // namespace skiff::server
