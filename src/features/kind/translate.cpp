#include "translate.hpp"

#include <set>

#include "containerd.hpp"
#include "kubeadm_patches.hpp"
#include "kubeadm_settings.hpp"
#include "node_images.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/server/options.hpp"

namespace skiff::kind {
namespace {

constexpr std::int32_t kApiServerPort = 6443;                            // on kind's nodes
constexpr const char* kVolumeDirectory = "/var/local-path-provisioner";  // the same
constexpr const char* kAnyAddress = "0.0.0.0";

std::optional<api::Release> release_of_nodes(const Config& config, Findings& findings) {
  std::optional<api::Release> out;
  for (const Node& node : config.nodes) {
    if (node.image.empty()) continue;
    const std::string setting = "image " + node.image.substr(0, node.image.find("@"));
    const Result<api::Release> release = release_of_image(node.image);
    if (!findings.check(setting, release)) continue;
    if (out && *out != *release) findings.refuse(setting, "all nodes must have one minor version");
    out = *release;
  }
  return out;
}

// A port on 127.0.0.1 is also open on ::1.
std::string listen_address(const std::string& text) { return text == "::1" ? "127.0.0.1" : text; }

Result<void> check_ipv4(const std::string& text) {
  const auto address = netlink::IpAddress::parse(text);
  if (address && !address->v6) return {};
  return bad_request("expected an IPv4 address or ::1");
}

// 0 and -1 both mean any free port.
Result<std::uint16_t> host_port_number(std::int32_t number) {
  if (number < -1 || number > UINT16_MAX) return bad_request("expected a port number");
  return static_cast<std::uint16_t>(std::max(number, 0));
}

Result<localcluster::PortMapping> translate_port(const ExtraPort& port, Role role) {
  localcluster::PortMapping out{port.listen_address.empty() ? kAnyAddress
                                                            : listen_address(port.listen_address)};
  SKIFF_CHECK(annotate(check_ipv4(out.address), "listenAddress"));
  SKIFF_TRY(out.host, annotate(host_port_number(port.host_port), "hostPort"));
  if (port.container_port < 1 || port.container_port > UINT16_MAX)
    return bad_request("containerPort: expected a port number");
  out.port = static_cast<std::uint16_t>(port.container_port);
  out.udp = iequals(port.protocol, "UDP");
  if (!out.udp && !port.protocol.empty() && !iequals(port.protocol, "TCP"))
    return bad_request("protocol: only TCP and UDP are forwarded");
  if (role == Role::control_plane && !out.udp && port.container_port == kApiServerPort)
    return bad_request("set networking.apiServerPort for the API server");
  return out;
}

Result<localcluster::NodeMount> translate_mount(const Mount& mount) {
  if (mount.propagation == "Bidirectional")
    return bad_request("propagation: no mount of a node reaches the host");
  if (!mount.propagation.empty() && mount.propagation != "None" &&
      mount.propagation != "HostToContainer")
    return bad_request("propagation: expected None, HostToContainer or Bidirectional");
  const std::string target = cmdutil::normal_path(mount.container_path);
  if (mount.host_path.empty() || !mount.container_path.starts_with('/') || target == "/")
    return bad_request("expected a hostPath, and an absolute containerPath other than /");
  localcluster::NodeMount out{cmdutil::normal_path(mount.host_path), target, mount.read_only};
  if ((out.source + target).find(':') != std::string::npos)
    return bad_request("a path may not contain a colon");
  if (is_within(target, localcluster::kHostRoot))
    return bad_request("skiff uses /host on its nodes");
  for (const char* path : {"/etc/containerd/config.toml", "/etc/containerd/cri-base.json",
                           "/etc/kubernetes/pki/ca.crt", "/etc/kubernetes/pki/ca.key",
                           "/etc/kubernetes/pki/sa.key", "/var/lib/kubelet/config.yaml"}) {
    if (is_within(path, target) && cmdutil::path_exists(*path_on_host({.mounts = {out}}, path)))
      return bad_request(fmt::format("skiff does not read {}", path));
  }
  if (is_within("/var/lib/kubelet", target))
    return bad_request("skiff keeps the kubelet's files in the cluster's directory");
  // A directory in its place would keep a daemon such as Docker's from starting.
  if (out.source.ends_with(".sock") && !cmdutil::path_exists(out.source))
    return bad_request(out.source + " does not exist");
  return out;
}

localcluster::NodeSettings translate_node(const Node& node, std::string name, Findings& findings) {
  localcluster::NodeSettings out{std::move(name), node.role == Role::control_plane};
  for (const ExtraPort& port : node.ports) {
    const auto mapping = translate_port(port, node.role);
    if (findings.check(fmt::format("extraPortMappings {}:{}", port.host_port, port.container_port),
                       mapping))
      out.ports.push_back(*mapping);
  }
  for (const Mount& mount : node.mounts) {
    const std::string setting = "extraMounts " + mount.container_path;
    const auto translated = translate_mount(mount);
    if (!findings.check(setting, translated)) continue;
    out.mounts.push_back(*translated);
    if (mount.selinux_relabel) findings.warn("selinuxRelabel", "nodes have your own SELinux label");
    for (const char* path : {"/var/lib/containerd", "/var/lib/etcd"}) {
      if (is_within(translated->target, path))
        findings.warn(setting, "skiff keeps images and its database in its own directories");
    }
  }
  // A mount is made before those below it.
  std::ranges::stable_sort(out.mounts, {}, &localcluster::NodeMount::target);
  if (path_on_host(out, kVolumeDirectory))
    out.flags.push_back(fmt::format("--default-local-storage-path={}", kVolumeDirectory));
  return out;
}

// 127.0.0.1 and 0.0.0.0 include ::1, so the mappings of a port for each IP family become one.
void merge_port_mappings(Translation& out) {
  using localcluster::PortMapping;
  std::vector<PortMapping> of_other_nodes;
  for (localcluster::NodeSettings& node : out.settings.node_settings) {
    for (const PortMapping& next : std::exchange(node.ports, {})) {
      const auto overlaps = [&](const PortMapping& other) {
        return next.host != 0 && next.host == other.host && next.udp == other.udp &&
               (next.address == other.address || next.address == kAnyAddress ||
                other.address == kAnyAddress);
      };
      const auto own = std::ranges::find_if(node.ports, overlaps);
      if (std::ranges::any_of(of_other_nodes, overlaps) ||
          (own != node.ports.end() && own->port != next.port)) {
        out.findings.refuse(fmt::format("extraPortMappings {}:{}", next.host, next.port),
                            "another mapping has this hostPort; ::1 counts as 127.0.0.1");
      } else if (own == node.ports.end()) {
        node.ports.push_back(next);
      } else if (next.address == kAnyAddress) {
        *own = next;
      }
    }
    of_other_nodes.insert(of_other_nodes.end(), node.ports.begin(), node.ports.end());
  }
}

void translate_nodes(const Config& config, Translation& out) {
  std::map<Role, int> counts;
  for (const Node& node : config.nodes) {
    const int count = ++counts[node.role];
    std::string name =
        fmt::format("{}-{}{}", config.name, node.role == Role::worker ? "worker" : "control-plane",
                    count == 1 ? "" : fmt::to_string(count));
    out.settings.node_settings.push_back(translate_node(node, std::move(name), out.findings));
  }
  out.settings.nodes = std::ssize(config.nodes);
  merge_port_mappings(out);
}

// The subnets and the proxy mode are part of kubeadm's documents.
void translate_network(const Networking& networking, Translation& out) {
  const std::string& family = networking.ip_family;
  const bool has_one_family = family == "ipv4" || family == "ipv6";
  if (!has_one_family && family != "dual")
    out.findings.refuse("networking.ipFamily " + family, "expected ipv4, ipv6 or dual");
  for (const auto& [field, subnet] : {std::pair("podSubnet", networking.pod_subnet),
                                      std::pair("serviceSubnet", networking.service_subnet)}) {
    const auto ranges = netlink::Ranges::parse(subnet);  // finish_flags() reports an error
    if (!ranges || !has_one_family || !ranges->of(family == "ipv4")) continue;
    out.findings.refuse(fmt::format("networking.{} {}", field, subnet),
                        "expected one range of the ipFamily " + family);
  }
  if (networking.disable_default_cni) out.flags["pod-network"] = "cni";
  out.settings.conventions.search_domains = networking.dns_search;
  for (const std::string& domain : networking.dns_search.value_or(std::vector<std::string>())) {
    if (domain.empty() || domain.find_first_of(" \t\r\n") != domain.npos)
      out.findings.refuse("networking.dnsSearch", "expected domain names");
  }
  const std::string address = listen_address(networking.api_server_address);
  out.findings.check("networking.apiServerAddress", check_ipv4(address));
  out.settings.address = address;
  if (address != "127.0.0.1") out.settings.conventions.kubeconfig_host = address;
}

// Checks the flags of each node as its process will.
void finish_flags(Translation& out) {
  for (const auto& [name, enabled] : out.gates)
    out.append_flag("feature-gates", fmt::format("{}={}", name, enabled));
  for (const auto& [name, value] : out.flags)
    out.settings.server_flags.push_back(fmt::format("--{}={}", name, value));
  if (!out.findings.result()) return;
  std::set<std::string> names;
  for (const localcluster::NodeSettings& node : out.settings.node_settings) {
    if (!names.insert(node.name).second || localcluster::node_number(node.name) != 0)
      out.findings.refuse("the node name " + node.name, "it is reserved or in use");
    std::vector<std::string> flags = out.settings.server_flags;
    flags.insert(flags.end(), node.flags.begin(), node.flags.end());
    flags.push_back("--node-name=" + node.name);
    out.findings.check("as flags of skiff server", server::parse_server_options(flags));
  }
}

}  // namespace

Result<localcluster::ClusterDescription> translate(Config config,
                                                   std::optional<api::Release> release,
                                                   const PublishedPorts& published) {
  SKIFF_CHECK(localcluster::LocalCluster::named(config.name));
  std::ranges::stable_sort(config.nodes, {}, &Node::role);
  if (config.nodes.empty() || config.nodes.front().role != Role::control_plane)
    return bad_request("nodes: at least one must have the role control-plane");
  if (std::ssize(config.nodes) > localcluster::kMaxMachines)
    return bad_request(fmt::format("nodes: at most {} are possible", localcluster::kMaxMachines));
  Translation out;
  out.settings.share_home = localcluster::HomeSharing::none;
  out.settings.conventions = {.context = context_of(config.name),
                              .only_mapped_ports = true,
                              .standard_is_default = true,
                              .provider_prefix = fmt::format("kind://skiff/{}/", config.name)};
  if (!release) release = release_of_nodes(config, out.findings);
  if (release) out.flags["emulated-version"] = release->text();
  out.release = release.value_or(api::kDefaultRelease);
  for (const auto& [name, enabled] : config.feature_gates)
    out.add_gate("featureGates", name, enabled);
  translate_nodes(config, out);
  translate_network(config.networking, out);
  const auto port = host_port_number(config.networking.api_server_port);
  out.findings.check("networking.apiServerPort", port);
  KubeadmDocuments documents = patch_kubeadm_documents(config, release, out.findings);
  translate_cluster_configuration(std::move(documents.cluster), out);
  translate_proxy_configuration(std::move(documents.proxy), out);
  std::int64_t number = 0;
  for (api::Value& document : documents.nodes)
    translate_node_configuration(std::move(document), documents.kubelet, ++number, out);
  translate_containerd(config, published, out);
  const Networking& networking = config.networking;
  const bool chooses_ranges = networking.has_subnets ||
                              out.flags["cluster-cidr"] != networking.pod_subnet ||
                              out.flags["service-cidr"] != networking.service_subnet;
  finish_flags(out);
  SKIFF_CHECK(out.findings.result());
  return localcluster::ClusterDescription{config.name,
                                          std::move(out.settings),
                                          *port == 0 ? std::nullopt : std::optional(*port),
                                          out.findings.warnings(),
                                          config.has_nodes,
                                          chooses_ranges};
}

}  // namespace skiff::kind
