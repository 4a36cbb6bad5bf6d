// The Worker's network components for pods: pod network, routes and NetworkPolicies.
#include <algorithm>

#include "cri_network.hpp"
#include "skiff/api/wellknown/kernel_limits.hpp"
#include "skiff/api/wellknown/network_policy_support.hpp"
#include "skiff/api/wellknown/reserved_ports.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/node/network/masquerading.hpp"
#include "skiff/node/network/network.hpp"
#include "skiff/node/runtime/runtime.hpp"
#include "skiff/program/agent/worker.hpp"
#include "skiff/program/daemon/data_dir.hpp"

namespace skiff::agent {
namespace {

// With --disable network-policy, the administrator has already chosen not to rely on skiff.
bool leaves_policies_to_plugin(const daemon::NodeOptions& options) {
  return options.cluster.uses_cni() && !options.disabled("network") &&
         !options.disabled("network-policy");
}

network::Underlay underlay_of(const daemon::NodeOptions& options) {
  network::Underlay out;
  if (options.cluster.pod_network == daemon::PodNetwork::vxlan)
    out.encapsulation = network::Encapsulation::vxlan;
  if (options.cluster.pod_network == daemon::PodNetwork::wireguard)
    out.encapsulation = network::Encapsulation::wireguard;
  out.node_ip = options.ips.front();
  out.mtu = options.cluster.mtu;
  return out;
}

network::CniOptions cni_options_of(const daemon::NodeOptions& options, network::CniOptions o) {
  const netlink::Ranges& cluster = options.cluster.cluster_cidr;
  o.state_dir = options.data_dir + "/cni";
  o.host_ports = options.disabled("proxy");
  // Where the cluster's ranges are unknown, the node's first family decides, as upstream.
  o.v6_first = cluster.list.empty() ? options.ips.front().v6 : cluster.list.front().address.v6;
  return o;
}

std::string plugin_socket_of(const daemon::NodeOptions& options) {
  return daemon::runtime_state_dir(options.data_dir) + "/cni.sock";
}

}  // namespace

Task<Result<void>> Worker::make_network() {
  const Result<void> supported = network::check();
  if (!supported) {
    log::warn("agent",
              "pod networking is unavailable; only pods with hostNetwork will run on this node",
              {{"error", supported.error()}});
    problems_.add({"only pods with hostNetwork run: " + supported.error().message, kRestartAdvice});
    co_return Result<void>();
  }
  if (node_.cluster.uses_cni()) {
    co_await make_cni_network();
    co_return Result<void>();
  }
  network::Options o;
  o.cluster_cidr = node_.cluster.cluster_cidr;
  o.service_cidr = node_.cluster.service_cidr;
  o.node_addresses = addresses_.node_addresses;
  // Policies do not follow this: the userspace proxy's connections come from the node, and pass.
  const bool has_network_rules = nftables_ || (!kubelet_only() && network::can_masquerade());
  o.nftables = has_network_rules;
  o.multicast = node_.disabled("network-policy");
  o.underlay = underlay_of(node_);
  network_ = std::make_unique<network::Network>(env_, std::move(o));
  co_await make_extensible_network();
  if (uses_cri()) cri_network_ = make_cri_network(env_, *runtime_, network_.get());
  network::RouteOptions route_options;
  route_options.node_name = node_.node_name;
  route_options.cluster_cidr = node_.cluster.cluster_cidr;
  route_options.underlay = underlay_of(node_);
  route_options.external_ips = node_.cluster.addresses == daemon::AddressType::external;
  route_options.publish_other_addresses = addresses_.node_ip_detected;
  route_options.server_addresses = addresses_.server_addresses;
  routes_ = std::make_unique<network::RouteController>(env_, client_, informers_,
                                                       std::move(route_options));
  const Result<void> opened = co_await routes_->open();
  if (!opened)
    co_return annotate(opened.error(), "--pod-network " + node_.cluster.pod_network_name());
  network::PolicyOptions policy_options;
  policy_options.node_name = node_.node_name;
  policy_options.cluster_dns = node_.cluster_dns();
  policy_options.cluster_cidr = node_.cluster.cluster_cidr;
  policy_options.nftables = nftables_;
  policy_options.network = network_.get();
  if (!node_.disabled("network-policy")) {
    const Env env = component_env(env_, "network-policy");
    const ComponentScope scope(env);
    policies_ =
        std::make_unique<network::PolicyController>(env, informers_, std::move(policy_options));
  }
  const firewall::PodTraffic traffic{node_.cluster.cluster_cidr};
  firewall_ = std::make_unique<network::HostFirewall>(env_, informers_, node_.node_name, traffic,
                                                      has_network_rules);
  pod_cidr_ = std::make_unique<PodCidr>(
      env_, client_, informers_, node_.node_name, node_.data_dir + "/pod-range",
      [this](netlink::Ranges ranges) { return open_network(std::move(ranges)); });
  co_return co_await pod_cidr_->begin();
}

Task<void> Worker::make_extensible_network() {
  network::PluginOptions o;
  o.cni = cni_options_of(node_, options_.cni);
  o.socket = plugin_socket_of(node_);
  o.node_name = node_.node_name;
  o.install_at_start = uses_cri() || options_.cni.config_dir != WorkerOptions().cni.config_dir;
  extensible_network_ =
      std::make_unique<network::ExtensibleNetwork>(env_, informers_, *network_, std::move(o));
  return extensible_network_->open(sandbox_ids());
}

Task<void> Worker::make_cni_network() {
  if (leaves_policies_to_plugin(node_)) {
    log::warn("agent",
              "skiff does not enforce NetworkPolicies with --pod-network cni; if the CNI plugin "
              "does, add --disable network-policy to turn off this warning");
  }
  network::remove_plugin_config(options_.cni.config_dir, plugin_socket_of(node_));
  if (uses_cri()) {
    cri_network_ = make_cri_network(env_, *runtime_, nullptr);
    co_return;
  }
  cni_ = std::make_unique<network::CniNetwork>(env_, cni_options_of(node_, options_.cni));
  co_await cni_->open(sandbox_ids());
}

network::PodNetwork* Worker::pod_network() const {
  if (cri_network_) return cri_network_.get();
  if (cni_) return cni_.get();
  return extensible_network_.get();
}

std::set<std::string> Worker::sandbox_ids() const {
  std::set<std::string> ids;
  for (const runtime::SandboxStatus& s : runtime_->list_sandboxes()) ids.insert(s.id);
  return ids;
}

Task<Result<void>> Worker::open_network(netlink::Ranges ranges) {
  const bool inside = std::ranges::all_of(ranges.list, [this](const auto& range) {
    return node_.cluster.cluster_cidr.contains(range.address);
  });
  if (!inside || ranges.list.size() != node_.cluster.cluster_cidr.list.size()) {
    log::warn("agent",
              "the node's pod CIDRs do not match --cluster-cidr; delete the Node and restart to "
              "allocate new ones",
              {{"podCIDRs", ranges.to_string()},
               {"clusterCIDR", node_.cluster.cluster_cidr.to_string()}});
  }
  SKIFF_CO_CHECK(co_await network_->start(std::move(ranges)));
  SKIFF_CO_CHECK(co_await network_->recover(sandbox_ids()));
  co_return Result<void>();
}

void Worker::add_network_annotations(kubelet::Options& kubelet) const {
  auto& annotations = kubelet.node_annotations;
  annotations["skiff.io/service-proxy"] = uses_userspace_proxy() ? "userspace" : "nftables";
  annotations[wellknown::kKernelLimits] =
      nftables_ || kubelet_only()
          ? ""
          : "the kernel lacks features of nftables: " + network::limits_without_service_rules();
  annotations[wellknown::kNetworkPolicyByPlugin] = leaves_policies_to_plugin(node_) ? "true" : "";
  const auto reserve = [&annotations](const char* owner, bool enabled, const std::string& ports) {
    annotations[wellknown::reserved_ports_annotation(owner)] = enabled ? ports : "";
  };
  using wellknown::port_name;
  reserve("api-server", !node_.agent, port_name("TCP", node_.https_port));
  reserve("kubelet", true, port_name("TCP", node_.kubelet_port));
  reserve("service-proxy", proxy_ != nullptr, port_name("TCP", proxy::kHealthPort));
  const bool wireguard = node_.cluster.pod_network == daemon::PodNetwork::wireguard;
  reserve("pod-network", routes_ != nullptr,
          port_name("UDP", wireguard ? network::kWireGuardPort : network::kVxlanPort));
  reserve("cluster-dns", dns_ != nullptr,
          port_name("TCP", dns::kRedirectedPort) + "," + port_name("UDP", dns::kRedirectedPort));
}

}  // namespace skiff::agent
