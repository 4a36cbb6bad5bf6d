// The Worker's components for Services: the service proxy and DNS.
#include <algorithm>

#include "skiff/api/client/typed_informer.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/wellknown/component_labels.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/node/network/masquerading.hpp"
#include "skiff/node/network/network.hpp"
#include "skiff/program/agent/cleanup.hpp"
#include "skiff/program/agent/worker.hpp"

namespace skiff::agent {
namespace {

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

}  // namespace

Result<void> Worker::detect_nftables() {
  const Result<void> supported = proxy::check();
  nftables_ = supported.has_value();
  if (nftables_) return supported;
  if (options_.proxy_mode == ProxyMode::nftables) {
    return annotate(supported.error(), "--proxy-mode nftables");
  }
  const std::string limits = network::limits_without_service_rules();
  log::warn("agent", "nftables is unavailable or incomplete: " + limits,
            {{"error", supported.error()}});
  problems_.add({limits, supported.error().message});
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
  o.host = serving_host(node_.data_dir);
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

}  // namespace skiff::agent
