#include "skiff/program/daemon/node_options.hpp"

#include <fmt/format.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/settings.hpp"
#include "skiff/program/daemon/unique_name.hpp"

namespace skiff::daemon {
namespace {

using netlink::IpAddress;

// For a node that has lost its record. Its pods and volumes are tied to this name.
std::string certified_node_name(const std::string& data_dir) {
  constexpr std::string_view kPrefix = "system:node:";
  const auto certificate =
      pki::Certificate::from_pem(files::read_or_empty(data_dir + "/pki/kubelet.crt"));
  const std::string user = certificate ? certificate->subject().common_name : "";
  return user.starts_with(kPrefix) ? user.substr(kPrefix.size()) : "";
}

// The host name, changed into a valid node name.
std::string default_node_name() {
  constexpr std::size_t kMaxLabelValue = 63;  // the name is the value of kubernetes.io/hostname
  utsname names{};
  ::uname(&names);
  std::string name = lower(names.nodename).substr(0, kMaxLabelValue);
  for (char& c : name) {
    if ((std::isalnum(static_cast<unsigned char>(c)) == 0) && c != '.') c = '-';
  }
  std::vector<std::string> labels;
  for (const std::string_view part : split(name, '.')) {
    if (const std::string_view label = trim(part, "-"); !label.empty()) labels.emplace_back(label);
  }
  return labels.empty() ? "node" : join(labels, ".");
}

// Not a list flag, because the last --node-ip wins.
Result<Addresses> parse_node_ips(std::string_view text) {
  Addresses out;
  for (const std::string_view part : split_nonempty(text, ",")) {
    SKIFF_TRY(out.emplace_back(), IpAddress::parse(part));
  }
  return out;
}

Result<IpAddress> parse_public_address(std::string_view text) {
  Result<IpAddress> address = IpAddress::parse(text);
  if (address && !address->loopback() && !address->unspecified()) return address;
  return bad_request("expected an IP address that other machines reach");
}

Result<void> check_families(const char* flag, const Addresses& list) {
  if (list.size() < 2 || (list.size() == 2 && list[0].v6 != list[1].v6)) return {};
  return bad_request(
      fmt::format("{} {}: expected one address per IP family", flag, comma_separated(list)));
}

Result<void> check_cidrs(const NodeOptions& node) {
  const ClusterSettings& cluster = node.cluster;
  for (const netlink::Prefix& range : cluster.service_cidr.list) {
    if (cluster.cluster_cidr.of(range.address.v6) != nullptr || node.disabled("kubelet")) continue;
    return bad_request(fmt::format(
        "--service-cidr {} requires a pod range of the same IP family; add one to --cluster-cidr",
        range.to_string()));
  }
  if (!node.runs_pod_network()) return {};
  for (const netlink::Prefix& range : cluster.cluster_cidr.list) {
    const bool v6 = range.address.v6;
    if (range.length >= 8 && range.length <= (v6 ? 126 : 30)) continue;
    return bad_request(
        fmt::format("--cluster-cidr {}: expected a prefix from /8 to {}", range.to_string(),
                    v6 ? "/126, such as fd00:42::/56" : "/30, such as 10.42.0.0/16"));
  }
  return {};
}

void add_disable_flag(cmdutil::Flags& f, NodeOptions& node) {
  std::vector<std::string> names = node.component_names();
  std::vector<std::string> described = names;
  auto aliased = feature_components(node.features, node.agent);
  aliased.push_back({"dns", "coredns"});
  for (const Feature::Component& c : aliased) {
    if (c.alias.empty()) continue;
    names.push_back(c.alias);
    std::ranges::replace(described, c.name, fmt::format("{} (or {})", c.name, c.alias));
  }
  f.add("disable", &node.disable, "COMPONENT,...",
        fmt::format("components to disable: {} (NetworkPolicy enforcement)", join(described, ", ")),
        [known = cmdutil::OneOf(names)](std::string_view name) -> Result<std::string> {
          if (name != "runtimes") return known(name);
          return bad_request(
              "remove it: a RuntimeClass is created only for a runtime that a node has");
        });
}

// The first of `candidates` that can be an endpoint of the Service default/kubernetes.
std::optional<IpAddress> first_api_endpoint(const ClusterSettings& cluster,
                                            const Addresses& candidates) {
  const bool v6 = !cluster.service_cidr.empty() && cluster.service_cidr.list.front().address.v6;
  for (const IpAddress& address : candidates) {
    if (address.v6 == v6 && !address.loopback()) return address;
  }
  return std::nullopt;
}

std::optional<IpAddress> chosen_api_endpoint(const NodeOptions& node) {
  return first_api_endpoint(node.cluster, node.advertise_address
                                              ? Addresses{*node.advertise_address}
                                              : node.external_ips);
}

}  // namespace

void NodeOptions::add_flags(cmdutil::Flags& f) {
  f.group("General");
  f.add("data-dir", &data_dir, "DIR",
        fmt::format("data directory (default {})", cmdutil::default_data_dir()), 'd');
  add_disable_flag(f, *this);
  f.group(agent ? "Node" : "API server");
  f.add("bind-address", &bind_address, "ADDR",
        fmt::format("IP address that the {} listens on (default {{}})",
                    agent ? "kubelet API" : "API server"));
  if (!agent) {
    f.add("advertise-address", &advertise_address, "ADDR",
          "IP address at which pods and agents reach this server (default: --node-external-ip, or "
          "else --node-ip)",
          empty_means(advertise_address, parse_public_address));
    f.add("https-port", &https_port, "PORT", "API server port (default {})", cmdutil::kPortNumber);
  }
  f.group("Node");
  f.add("node-name", &node_name, "NAME",
        "node name (default: the name used at the last start, or else the host name)");
  f.add("node-ip", &ips, "ADDR[,ADDR]",
        fmt::format(
            "node IP address, or one per IP family for dual-stack (default: the source address {})",
            agent ? "used to reach the server" : "of the default route"),
        parse_node_ips);
  f.add("node-external-ip", &external_ips, "ADDR[,ADDR]",
        "public IP address of this node, or one per IP family; it need not be on an interface",
        parse_public_address);
  f.add("kubelet-port", &kubelet_port, "PORT", "kubelet API port (default {})",
        cmdutil::kPortNumber);
  cluster.add_flags(f, agent);
}

void NodeOptions::add_feature_flags(cmdutil::Flags& f) const {
  for (const auto& feature : features) {
    f.set_experimental(feature->maturity() == Feature::Maturity::experimental);
    feature->add_flags(f, agent ? Feature::Role::agent : Feature::Role::server);
  }
  f.set_experimental(false);
}

Result<void> NodeOptions::complete() {
  data_dir = cmdutil::normal_path(data_dir.empty() ? cmdutil::default_data_dir() : data_dir);
  if (node_name.empty()) node_name = NodeRecord::read(data_dir).node_name;
  if (node_name.empty()) node_name = certified_node_name(data_dir);
  if (node_name.empty()) node_name = with_requested_suffix(data_dir, default_node_name());
  SKIFF_CHECK(check_families("--node-ip", ips));
  SKIFF_CHECK(check_families("--node-external-ip", external_ips));
  if (cluster.uses_cni() && (cluster.mtu != 0 || cluster.addresses)) {
    return bad_request(
        "--pod-network-mtu and --pod-network-addresses do not apply to --pod-network cni; "
        "configure the CNI plugin instead");
  }
  if (!agent) {
    if (ips.size() == 1 && ips[0].v6) cluster.default_to_ipv6();
    SKIFF_CHECK(check_cidrs(*this));
    // In k3s these are manifests, which a .skip file keeps out.
    for (const char* name : {"coredns", "local-storage", "traefik"}) {
      const std::string file = fmt::format("{}/manifests/{}.yaml", data_dir, name);
      if (cmdutil::path_exists(file + ".skip") && !cmdutil::path_exists(file))
        disable.emplace_back(name);
    }
    // As in k3s, pods keep using the usual address, where the replacement is expected.
    if (disabled("coredns") && cluster.nameservers.empty())
      cluster.nameservers = cluster.dns_addresses();
  }
  std::ranges::replace(disable, std::string("coredns"), std::string("dns"));
  for (const auto& c : feature_components(features, agent))
    std::ranges::replace(disable, c.alias, c.name);
  for (const auto& feature : features) SKIFF_CHECK(feature->check_flags());
  return {};
}

bool NodeOptions::disabled(std::string_view component) const {
  return std::ranges::count(disable, component) != 0;
}

std::vector<std::string> NodeOptions::component_names() const {
  std::vector<std::string> names = {"network", "proxy", "dns"};
  for (const auto& c : feature_components(features, agent)) names.push_back(c.name);
  if (!agent) {
    names.insert(names.begin(), {"scheduler", "controllers", "kubelet"});
    names.insert(names.end(), {"servicelb", "local-storage", "metrics-server"});
  }
  names.emplace_back("network-policy");
  return names;
}

api::Value NodeOptions::shared_settings() const {
  api::Value out = cluster.to_json();
  std::vector<std::string> names;
  for (const auto& c : feature_components(features, true)) {
    if (disabled(c.name)) names.push_back(c.name);
  }
  if (!names.empty()) out.set("disable", join(names, ","));
  return out;
}

std::string NodeOptions::local_address() const {
  return binds_one_address() ? bind_address.to_string() : "127.0.0.1";
}

std::string NodeOptions::local_url() const {
  return "https://" + join_host_port(local_address(), https_port);
}

std::string NodeOptions::own_url() const {
  return "https://" + join_host_port(node_ip(), https_port);
}

std::optional<IpAddress> NodeOptions::advertised_ip() const {
  const auto chosen = chosen_api_endpoint(*this);
  return chosen ? chosen : first_api_endpoint(cluster, ips);
}

std::string NodeOptions::advertised_url() const {
  const auto chosen = chosen_api_endpoint(*this);
  return chosen ? "https://" + join_host_port(chosen->to_string(), https_port) : "";
}

// An address of --cluster-dns that is no cluster IP belongs to a cache or a replacement, such as
// NodeLocal DNSCache.
Addresses NodeOptions::cluster_dns() const {
  return disabled("dns") ? Addresses() : cluster.dns_addresses(cluster.nameservers);
}

std::vector<Feature::Component> feature_components(const Features& features, bool agent) {
  std::vector<Feature::Component> out;
  for (const auto& feature : features) {
    const Feature::Component component = feature->component();
    if (!component.name.empty() && (!agent || component.on_every_node)) out.push_back(component);
  }
  return out;
}

}  // namespace skiff::daemon
