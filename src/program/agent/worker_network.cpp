// The Worker's network components: service proxy, DNS, pod network, routes and NetworkPolicies.
#include <algorithm>

#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/wellknown/component_labels.hpp"
#include "skiff/api/wellknown/network_policy_support.hpp"
#include "skiff/api/wellknown/reserved_ports.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/node/network/network.hpp"
#include "skiff/node/runtime/runtime.hpp"
#include "skiff/program/agent/worker.hpp"
#include "skiff/program/daemon/data_dir.hpp"

namespace skiff::agent {
namespace {

// The kubelet's view of the pod network when a CRI runtime calls the CNI plugins.
// attach() returns the addresses that the sandbox already has. `builtin` is the network that must
// have assigned them, or null for any. It and `runtime` outlive this.
class CriNetwork final : public network::PodNetwork {
 public:
  CriNetwork(Env env, runtime::Runtime& runtime, network::Network* builtin)
      : env_(env), runtime_(runtime), builtin_(builtin) {}

  bool ready() const noexcept override { return not_ready_reason().empty(); }

  Task<Result<void>> wait_ready() override {
    while (!ready()) co_await env_.clock->sleep_for(100ms);
    co_return Result<void>();
  }

  std::string not_ready_reason() const override {
    if (builtin_ != nullptr && !builtin_->ready()) return builtin_->not_ready_reason();
    return runtime_.info().network_message;
  }

  Task<Result<network::PodAddress>> attach(network::Sandbox sandbox) override {
    if (builtin_ != nullptr) {
      constexpr Duration kReadyTimeout = 10s;
      SKIFF_CO_CHECK(
          co_await with_timeout(*env_.clock, kReadyTimeout, "pod network", builtin_->wait_ready()));
      // Its addresses are in the order of the cluster's IP families; containerd's have IPv4 first.
      for (const network::Attachment& attachment : builtin_->attachments()) {
        if (attachment.sandbox_id == sandbox.id) co_return attachment.address;
      }
      co_return unavailable(
          "the CRI runtime's CNI configuration does not lead to the network \"skiff\"; remove the "
          "other configurations from its directory, or set --pod-network cni");
    }
    SKIFF_CO_TRY(const runtime::SandboxStatus status, runtime_.sandbox_status(sandbox.id));
    if (status.ips.empty()) co_return unavailable("the CNI plugins assigned no address");
    network::PodAddress address;
    SKIFF_CO_TRY(address.address, netlink::IpAddress::parse(status.ips.front()));
    for (const std::string& text : status.ips) {
      const auto other = netlink::IpAddress::parse(text);
      if (other && other->v6 != address.address.v6 && !address.second) address.second = *other;
    }
    co_return address;
  }

  // The runtime calls the plugins when it stops the sandbox.
  Task<Result<void>> detach(std::string sandbox_id) override {
    SKIFF_CO_CHECK(co_await runtime_.stop_sandbox(sandbox_id));
    if (builtin_ == nullptr) co_return Result<void>();
    co_return co_await builtin_->detach(sandbox_id);  // in case skiff was not running then
  }

 private:
  Env env_;
  runtime::Runtime& runtime_;
  network::Network* builtin_;
};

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

std::vector<netlink::Prefix> node_port_ranges_of(const daemon::NodeOptions& options,
                                                 const std::vector<NodePortAddresses>& entries) {
  std::vector<netlink::Prefix> out;
  for (const auto& [range] : entries) {
    if (range) {
      out.push_back(*range);
      continue;
    }
    std::ranges::transform(options.ips, std::back_inserter(out), host_prefix);
  }
  return out;
}

// A server's own pods do not use its advertised address: many NAT routers do not send packets back
// to where they came from.
network::AddressMap own_server_alias(const daemon::NodeOptions& options) {
  const auto advertised = options.advertised_ip();
  if (!advertised || options.advertised_url().empty()) return {};
  const auto listening =
      options.binds_one_address() ? daemon::Addresses{options.bind_address} : options.ips;
  for (const netlink::IpAddress& own : listening) {
    if (own.v6 == advertised->v6 && !own.loopback()) return {{*advertised, own}};
  }
  return {};
}

network::CniOptions cni_options_of(const daemon::NodeOptions& options, network::CniOptions o) {
  const netlink::Ranges& cluster = options.cluster.cluster_cidr;
  o.state_dir = options.data_dir + "/cni";
  o.host_ports = options.disabled("proxy");
  // Where the cluster's ranges are unknown, the node's first family decides, as upstream.
  o.v6_first = cluster.list.empty() ? options.ips.front().v6 : cluster.list.front().address.v6;
  return o;
}

controllers::ComponentPods::Spec dns_pod() {
  controllers::ComponentPods::Spec spec{"skiff-dns", wellknown::dns_labels()};
  using api::corev1::Protocol;
  for (const auto& [name, protocol] :
       {std::pair("dns", Protocol::kUDP), std::pair("dns-tcp", Protocol::kTCP)}) {
    api::Document<api::corev1::ContainerPort> port;
    port.edit().set_name(name).set_protocol(protocol).set_container_port(53);
    spec.ports.push_back(std::move(port).release());
  }
  return spec;
}

std::string plugin_socket_of(const daemon::NodeOptions& options) {
  return daemon::runtime_state_dir(options.data_dir) + "/cni.sock";
}

}  // namespace

Result<void> Worker::detect_nftables() {
  const Result<void> supported = proxy::check();
  nftables_ = supported.has_value();
  if (nftables_) return supported;
  if (options_.proxy_mode == ProxyMode::nftables) {
    return annotate(supported.error(), "--proxy-mode nftables");
  }
  log::warn("agent",
            "nftables is unavailable, using the userspace proxy: pod egress is not masqueraded, "
            "and pods selected by a NetworkPolicy cannot run on this node",
            {{"error", supported.error()}});
  return {};
}

bool Worker::uses_userspace_proxy() const {
  return !nftables_ || options_.proxy_mode == ProxyMode::userspace;
}

void Worker::watch_server_addresses() {
  using api::corev1::Node;
  if (!node_.agent) {
    server_aliases_ = own_server_alias(node_);
    return;
  }
  client::TypedInformer<Node>(informers_)
      .add_handler([this](const api::Ptr<Node>& before, const api::Ptr<Node>& now) {
        const network::AddressMap old =
            network::aliases_of_server(*before, addresses_.server_addresses);
        network::AddressMap current = network::aliases_of_server(*now, addresses_.server_addresses);
        if (old == current) return;
        for (const auto& entry : old) server_aliases_.erase(entry.first);
        server_aliases_.merge(current);
        if (proxy_) proxy_->set_apiserver_aliases(server_aliases_);
      });
}

void Worker::make_proxy() {
  const Env env = component_env(env_, "proxy");
  const ComponentScope scope(env);
  proxy::Options o = options_.proxy;
  o.userspace = uses_userspace_proxy();
  o.node_name = node_.node_name;
  o.cluster_cidr = node_.cluster.cluster_cidr;
  o.health_address = node_.bind_address.to_string();
  o.health_port = proxy::kHealthPort;
  o.node_port_ranges = node_port_ranges_of(node_, options_.node_port_addresses);
  proxy_ = std::make_unique<proxy::Proxy>(env, informers_, std::move(o));
  proxy_->set_apiserver_aliases(server_aliases_);
}

Result<void> Worker::make_dns() {
  const Env env = component_env(env_, "dns");
  const ComponentScope scope(env);
  dns::Options o;
  o.addresses = node_.cluster_dns();
  if (o.addresses.empty()) return {};
  o.node_name = node_.node_name;
  o.resolv_conf = options_.kubelet.resolv_conf;
  o.domain = node_.cluster.domain;
  o.cluster_cidr = node_.cluster.cluster_cidr;
  o.service_cidr = node_.cluster.service_cidr;
  if (component_pods_ && nftables_) o.pod = &component_pods_->add(dns_pod());
  auto server = std::make_unique<dns::Server>(env, informers_, std::move(o));
  if (const Result<void> open = server->listen(); !open) {
    ComponentInstance::current().abandon();
    return open;
  }
  dns_ = std::move(server);
  return {};
}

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
  o.nftables = nftables_;
  o.multicast = node_.disabled("network-policy");
  o.underlay = underlay_of(node_);
  network_ = std::make_unique<network::Network>(env_, std::move(o));
  co_await make_extensible_network();
  if (uses_cri()) cri_network_ = std::make_unique<CriNetwork>(env_, *runtime_, network_.get());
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
                                                      nftables_);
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
    cri_network_ = std::make_unique<CriNetwork>(env_, *runtime_, nullptr);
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
