#include "skiff/program/agent/worker_options.hpp"

#include <unistd.h>

#include "skiff/api/codec.hpp"
#include "skiff/api/config_formats.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/settings.hpp"

namespace skiff::agent {
namespace {

Result<std::string> parse_taint(std::string_view text) {
  for (const char* effect : {":NoSchedule", ":PreferNoSchedule", ":NoExecute"}) {
    if (text.ends_with(effect)) return std::string(text);
  }
  return bad_request("expected KEY=VALUE:EFFECT, with NoSchedule, PreferNoSchedule or NoExecute");
}

Result<std::string> parse_runtime_endpoint(std::string_view text) {
  if (text.starts_with("unix:///")) text.remove_prefix(std::strlen("unix://"));
  if (text.empty() || text.starts_with('/')) return std::string(text);
  return bad_request("expected unix:///PATH or /PATH");
}

Result<std::string> parse_default_registry(std::string_view text) {
  return std::string(text == "none" ? "" : text);
}

Result<std::string> parse_storage_dir(std::string_view text) {
  if (text.empty()) return std::string();
  const std::string path = cmdutil::normal_path(std::string(text));
  if (text.starts_with('/') && path != "/" && path.find(',') == path.npos) return path;
  return bad_request("expected the absolute path of a directory that is only for volumes");
}

void add_storage_flags(cmdutil::Flags& f, kubelet::Options& kubelet) {
  f.add("default-local-storage-path", &kubelet.default_storage_dir, "DIR",
        "directory of this node for new local-path volumes; gets mode 0700 (default "
        "DATA_DIR/storage)",
        parse_storage_dir);
  f.add("local-storage-paths", &kubelet.class_storage_dirs, "DIR,...",
        "further directories of this node that a StorageClass may choose with the parameter "
        "nodePath; they get mode 0700",
        parse_storage_dir);
  f.add("deleted-volume-retention", &kubelet.deleted_volume_retention, "DURATION",
        "how long this node keeps the data of deleted local-path volumes for skiff undo; 0 removes "
        "it at once (default: --history on a server, {} on an agent)",
        daemon::empty_means(kubelet.deleted_volume_retention, cmdutil::parse_duration));
}

// Fails if the API server would reject a Node with this name and these labels.
Result<void> check_node_metadata(const std::string& name,
                                 const std::vector<daemon::KeyValue>& labels) {
  api::Value node = api::Value::object();
  const auto metadata = api::edit<api::metav1::PartialObjectMetadata>(node).metadata();
  metadata.set_name(name);
  metadata.labels().set("kubernetes.io/hostname", name);
  for (const daemon::KeyValue& label : labels) metadata.labels().set(label.key, label.value);
  api::FieldErrors errors;
  api::validate_metadata(*api::find_kind("", "v1", "Node"), node, nullptr, errors);
  if (errors.empty()) return {};
  const Cause& cause = errors.causes().front();
  const char* flag = cause.field == "metadata.name" ? "--node-name" : "--node-name or --node-label";
  return annotate(bad_request(cause.message), flag);
}

Result<void> apply_kubelet_config(const std::string& path, kubelet::Options& o) {
  SKIFF_TRY(const api::Value document,
            annotate(api::read_config_file(path, api::kubelet_format()), "--kubelet-config"));
  const bool seccomp_flag = o.seccomp_default;
  const std::vector<std::string> taint_flags = std::exchange(o.node_taints, {});
  SKIFF_TRY(const auto ignored,
            annotate(kubelet::read_configuration(api::to_json(document), o), path));
  o.node_taints.insert(o.node_taints.end(), taint_flags.begin(), taint_flags.end());
  if (seccomp_flag) o.seccomp_default = true;
  if (ignored.empty()) return {};
  log::warn("agent", "ignoring unsupported KubeletConfiguration fields",
            {{"fields", join(ignored, ", ")}});
  return {};
}

Result<void> add_registries(const std::string& given, runtime::ImageOptions& options) {
  const std::string path = given.empty() ? "/etc/skiff/registries.yaml" : given;
  const auto text = files::read(path);
  if (!text && given.empty() && text.error().code == Code::not_found) return {};
  if (!text) return annotate(text.error(), "--registries");
  return annotate(runtime::read_registries(*text, options), path);
}

}  // namespace

Result<NodePortAddresses> NodePortAddresses::parse(std::string_view text) {
  if (text == "primary") return NodePortAddresses();
  if (const auto range = netlink::Prefix::parse(text)) return NodePortAddresses{*range};
  return bad_request("expected CIDRs, or only primary");
}

WorkerOptions::WorkerOptions() {
  kubelet.deleted_volume_retention = 24h;
  proxy.conntrack_max_per_core = 32'768;
  proxy.conntrack_min = 131'072;
  cni.config_dir = "/etc/cni/net.d";
  cni.plugin_dirs = {"/opt/cni/bin", "/usr/lib/cni"};
  images.default_registry = "docker.io";
}

void WorkerOptions::add_flags(cmdutil::Flags& f) {
  using api::pod_security::Level;
  f.group("Node");
  f.add("kubelet-config", &kubelet_config, "FILE",
        "KubeletConfiguration file: max pods, eviction thresholds, image garbage collection, "
        "static pods");
  f.add("node-label", &labels, "KEY=VALUE,...", "labels to set on this node");
  f.add("node-taint", &kubelet.node_taints, "KEY=VALUE:EFFECT,...",
        "taints to set when this node first registers", parse_taint);
  f.add("container-runtime-endpoint", &runtime_socket, "SOCKET",
        "run pods in the CRI runtime at this socket, such as "
        "unix:///run/containerd/containerd.sock (default: the built-in runtime)",
        parse_runtime_endpoint);
  f.add("seccomp-default", &kubelet.seccomp_default, "",
        "give containers without a seccomp profile the profile RuntimeDefault");
  f.add("node-pod-security", &kubelet.pod_security, "LEVEL",
        "Pod Security level that this node enforces whatever the API server admits: privileged, "
        "baseline or restricted (default {})",
        cmdutil::Choice<Level>{{"privileged", Level::privileged},
                               {"baseline", Level::baseline},
                               {"restricted", Level::restricted}});
  add_storage_flags(f, kubelet);

  f.group("Images and registries");
  f.add("default-registry", &images.default_registry, "HOST",
        "registry for image names without a host that are not present locally; none to disable "
        "such pulls (default {})",
        parse_default_registry);
  f.add("registries", &registries, "FILE",
        "private registry mirrors, credentials and certificates, in k3s' registries.yaml format "
        "(default /etc/skiff/registries.yaml, if it exists)");
  f.add("disable-default-registry-endpoint", &images.only_mirrors, "",
        "never pull from a registry itself if --registries gives it mirrors");
  f.add("image-credential-provider-config", &credential_providers, "FILE",
        "CredentialProviderConfig file that lists image credential provider plugins");
  f.add("image-credential-provider-bin-dir", &credential_provider_dir, "DIR",
        "directory of the image credential provider plugins");

  constexpr cmdutil::Between<std::int64_t> kEntries{0, INT32_MAX};
  f.group("Networking");
  f.add("resolv-conf", &kubelet.resolv_conf, "FILE",
        "file with the upstream nameservers and search domains for pods (default {})",
        daemon::empty_means(kubelet.resolv_conf, cmdutil::parse_flag<std::string>));
  f.add("proxy-mode", &proxy_mode, "MODE",
        "Service proxy mode: nftables or userspace (default: nftables if available)",
        daemon::empty_means(proxy_mode,
                            cmdutil::Choice<ProxyMode>{{"nftables", ProxyMode::nftables},
                                                       {"userspace", ProxyMode::userspace}}));
  f.add("nodeport-addresses", &node_port_addresses, "CIDR,...",
        "ranges of this node's addresses that serve NodePorts and load balancers, or primary for "
        "--node-ip; a load balancer always has the address in its status (default: all addresses)");
  f.add("conntrack-max-per-core", &proxy.conntrack_max_per_core, "COUNT",
        "connections per CPU core for which the kernel's connection tracking table is enlarged; 0 "
        "leaves its size alone (default {})",
        kEntries);
  f.add("conntrack-min", &proxy.conntrack_min, "COUNT",
        "minimum number of connections for which that table is enlarged (default {})", kEntries);
  f.add("cni-conf-dir", &cni.config_dir, "DIR",
        "CNI configuration directory; setting it also installs the built-in network there as a CNI "
        "plugin, unless --pod-network is cni (default {})");
  f.add("cni-bin-dir", &cni.plugin_dirs, "DIR,...", "CNI plugin directories (default {})");
}

Result<void> WorkerOptions::check(const daemon::NodeOptions& node) const {
  for (const NodePortAddresses& entry : node_port_addresses) {
    if (entry.range || node_port_addresses.size() == 1) continue;
    return bad_request("--nodeport-addresses: expected CIDRs, or only primary");
  }
  if (!runtime_socket.empty() && (!registries.empty() || images.only_mirrors)) {
    return bad_request(
        fmt::format("--{} has no effect with --container-runtime-endpoint; configure registries in "
                    "that runtime",
                    registries.empty() ? "disable-default-registry-endpoint" : "registries"));
  }
  if (node.disabled("kubelet")) return {};
  return check_node_metadata(node.node_name, labels);
}

Result<void> WorkerOptions::load_files(const daemon::NodeOptions& node) {
  for (const auto& feature : node.features) feature->configure_node(*this);
  if (node.disabled("kubelet")) return {};
  kubelet.cluster_dns = kubelet.cluster_domain = kFromCluster;
  if (cni.plugin_dirs.empty()) cni.plugin_dirs = WorkerOptions().cni.plugin_dirs;
  if (kubelet.resolv_conf != kubelet::Options().resolv_conf) {
    SKIFF_CHECK(annotate(files::read(kubelet.resolv_conf), "--resolv-conf"));
  }
  kubelet.static_pods = node.data_dir + "/static-pods";
  if (kubelet.pod_security == api::pod_security::Level::privileged)
    kubelet.node_log_dir = "/var/log";
  kubelet.eviction_hard = kubelet::default_eviction_hard(std::int64_t{::sysconf(_SC_PHYS_PAGES)} *
                                                         ::sysconf(_SC_PAGESIZE));
  if (!kubelet_config.empty()) SKIFF_CHECK(apply_kubelet_config(kubelet_config, kubelet));
  if (!credential_providers.empty()) {
    auto read = kubelet::read_credential_providers(credential_providers, credential_provider_dir);
    if (!read) return annotate(read.error(), "--image-credential-provider-config");
    kubelet.credential_providers = std::move(*read);
  }
  return add_registries(registries, images);
}

}  // namespace skiff::agent
