#include "skiff/program/daemon/options.hpp"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <charconv>

#include "cluster_options.hpp"
#include "kubeconfig_options.hpp"
#include "network_options.hpp"
#include "node_identity.hpp"
#include "skiff/api/emulation.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/ranges.hpp"
#include "skiff/program/cmdutil/config_files.hpp"
#include "skiff/program/cmdutil/flags.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/access_options.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/flag_list.hpp"

namespace skiff::daemon {
namespace {

// The names that --disable accepts, without aliases.
std::vector<std::string> component_names(const Features& features, bool agent) {
  std::vector<std::string> names = {"network", "proxy", "dns"};
  for (const auto& c : feature_components(features, agent)) names.push_back(c.name);
  if (!agent) {
    names.insert(names.begin(), {"scheduler", "controllers", "kubelet"});
    names.insert(names.end(), {"servicelb", "local-storage", "metrics-server"});
  }
  names.emplace_back("network-policy");
  return names;
}

void add_workload_flags(cmdutil::Flags& f, ServerOptions& o) {
  f.group("Scheduling and autoscaling");
  f.add("scheduler-config", &o.scheduler_config, "FILE",
        "KubeSchedulerConfiguration file with scheduler profiles, plugins and extenders");
  f.add("horizontal-pod-autoscaler-sync-period", &o.autoscaler_period, "DURATION",
        "interval between HorizontalPodAutoscaler (HPA) evaluations (default 15s)");
}

// Flags shared by servers and agents.
void add_registry_flags(cmdutil::Flags& f, ServerOptions& o) {
  f.group("Images and registries");
  f.add("default-registry", &o.default_registry, "HOST",
        "registry for image names without a host that are not present locally; none to disable "
        "such pulls (default docker.io)");
  f.add("registries", &o.registries, "FILE",
        "private registry mirrors, credentials and certificates, in k3s' registries.yaml format "
        "(default /etc/skiff/registries.yaml, if it exists)");
}

void add_storage_flags(cmdutil::Flags& f, ServerOptions& o) {
  f.group("Datastore");
  f.add("datastore", &o.datastore, "KIND",
        "datastore: sqlite (default), memory (not persistent), or comma-separated http(s):// etcd "
        "endpoints");
  f.add("datastore-prefix", &o.datastore_prefix, "PREFIX",
        "etcd key prefix for this cluster (default /skiff)");
  f.add("datastore-cafile", &o.datastore_ca, "FILE",
        "CA bundle that verifies the etcd server (default: system CAs)");
  f.add("datastore-certfile", &o.datastore_cert, "FILE", "etcd client certificate file");
  f.add("datastore-keyfile", &o.datastore_key, "FILE", "etcd client private key file");
  f.add("datastore-user", &o.datastore_user, "NAME", "user name for etcd authentication");
  f.add("datastore-password-file", &o.datastore_password_file, "FILE",
        "file with the password for etcd authentication");
  f.add("durability", &o.durability, "MODE",
        "write durability: full (default) survives power loss; relaxed survives a crash of skiff, "
        "but power loss may drop the last seconds of acknowledged writes");
  f.add("history", &o.history, "DURATION",
        "how long to retain old object versions for skiff history and skiff undo (default 24h, or "
        "1h with etcd)");
  f.add("history-bytes", &o.history_bytes, "SIZE",
        "maximum disk space in bytes for old object versions; 0 for no limit (default 256Mi)");
  f.group("Encryption at rest");
  f.add("encrypt", &o.encrypt, "KIND,...",
        "resources to encrypt at rest, such as secrets,configmaps, or none (default secrets)");
  f.add("encryption-keys", &o.encryption_keys, "FILE",
        "file with the root keys, one base64 32-byte key per line, newest first "
        "(default: generated in the data directory)");
  f.add("encryption-keys-command", &o.encryption_keys_command, "CMD",
        "shell command that prints the root keys, so that they are not stored on disk");
}

void add_server_flags(cmdutil::Flags& f, ServerOptions& o) {
  f.group("General");
  f.add("data-dir", &o.data_dir, "DIR",
        "data directory (default " + cmdutil::default_data_dir() + ")", 'd');
  f.add("config", &o.config, "FILE",
        "YAML configuration file whose keys are flag names without the leading dashes; "
        "FILE.d/*.yaml override it, and variables such as SKIFF_DATA_DIR override both");
  std::string of_features;
  for (const auto& c : feature_components(o.features, false)) {
    of_features += c.name + (c.alias.empty() ? "" : " (or " + c.alias + ")") + ", ";
  }
  f.add(
      "disable", &o.disable, "COMPONENT,...",
      "components to disable: scheduler, controllers, kubelet, network, proxy, dns (or coredns), " +
          of_features +
          "servicelb, local-storage, metrics-server, network-policy "
          "(NetworkPolicy enforcement)");
  f.add("log-level", &o.log_level, "LEVEL", "log level: debug, info (default), warn, error or off");
  f.add("help", &o.help, "", "show this help", 'h');
  f.group("API server");
  f.add("bind-address", &o.bind_address, "ADDR",
        "IP address that the API server listens on (default 0.0.0.0)");
  f.add("advertise-address", &o.advertise_address, "ADDR",
        "IP address at which pods and agents reach this server (default: --node-external-ip, or "
        "else --node-ip)");
  f.add("https-port", &o.https_port, "PORT", "API server port (default 6443)");
  f.add("tls-san", &o.tls_san, "NAME,...",
        "additional host names or IP addresses (SANs) for the API server certificate");
  f.add("write-kubeconfig", &o.write_kubeconfig, "FILE",
        "write a copy of the admin kubeconfig to this file");
  f.add("emulated-version", &o.emulated_version, "VERSION",
        "Kubernetes version to behave as, from " + api::kOldestRelease.text() + " to " +
            api::kNewestRelease.text() +
            "; an existing cluster can move by one version (default: "
            "the cluster's version, or " +
            api::kDefaultRelease.text() + " for a new cluster)");
  f.add("feature-gates", &o.feature_gates, "NAME=BOOL,...",
        "Kubernetes features to enable or disable (default: as in the emulated version)");
  f.group("High availability");
  f.add(
      "cluster-init", &o.cluster_init, "",
      "initialize a high-availability cluster; converts an existing single-server data directory");
  f.add("server", &o.server, "URL",
        "URL of an existing server whose cluster to join; requires --token");
  f.add("token", &o.token, "TOKEN",
        "with --server, the token to join with; otherwise the cluster's first pre-shared token, of "
        "at least 16 characters, which admits servers and agents; skiff token rotate changes it");
  f.add("agent-token", &o.agent_token, "TOKEN",
        "the cluster's first pre-shared token that admits only agents, of at least 16 characters; "
        "skiff token rotate --agent changes it");
  f.add("token-file", &o.access->join_token_file, "FILE", "file with the token; overrides --token");
  f.add("agent-token-file", &o.access->agent_token_file, "FILE",
        "file with the token that admits only agents; overrides --agent-token");
  f.add("cluster-reset", &o.cluster_reset, "",
        "recover from permanent loss of quorum: make this server the only member, then exit");
  f.add("raft-election-timeout", &o.raft_election_timeout, "DURATION",
        "in a high-availability cluster, how long a server waits for the leader before it starts "
        "an election; set the same value on all servers (default 450ms)");
  f.group("Node");
  f.add("node-name", &o.node_name, "NAME",
        "node name (default: the name used at the last start, or else the host name)");
  f.add("node-ip", &o.node_ip, "ADDR[,ADDR]",
        "node IP address, or one per IP family for dual-stack (default: the source address of the "
        "default route)");
  f.add("kubelet-port", &o.kubelet_port, "PORT", "kubelet API port (default 10250)");
  add_cluster_network_flags(f, o);
  add_registry_flags(f, o);
  add_storage_flags(f, o);
  add_workload_flags(f, o);
  add_access_flags(f, *o.access);
}

void add_agent_flags(cmdutil::Flags& f, ServerOptions& o) {
  f.group("Cluster");
  f.add("server", &o.servers, "URL,...",
        "URLs of one or more servers of the cluster, as https://HOST:6443");
  f.add("token", &o.token, "TOKEN",
        "pre-shared token, or join token from skiff token create --agent; required only on the "
        "first start");
  f.add("token-file", &o.access->join_token_file, "FILE", "file with the token; overrides --token");
  add_kubeconfig_flags(f, o);
  f.group("General");
  f.add("data-dir", &o.data_dir, "DIR",
        "data directory (default " + cmdutil::default_data_dir() + ")", 'd');
  f.add("config", &o.config, "FILE",
        "YAML configuration file whose keys are flag names without the leading dashes; "
        "FILE.d/*.yaml override it, and variables such as SKIFF_DATA_DIR override both");
  f.add("disable", &o.disable, "COMPONENT,...",
        "components to disable: " + join(component_names(o.features, true), ", ") +
            " (NetworkPolicy enforcement)");
  f.add("log-level", &o.log_level, "LEVEL", "log level: debug, info (default), warn, error or off");
  f.add("help", &o.help, "", "show this help", 'h');
  f.group("Node");
  f.add("node-name", &o.node_name, "NAME",
        "node name (default: the name used at the last start, or else the host name)");
  f.add("node-ip", &o.node_ip, "ADDR[,ADDR]",
        "node IP address, or one per IP family for dual-stack (default: the source address used to "
        "reach the server)");
  f.add("bind-address", &o.bind_address, "ADDR",
        "IP address that the kubelet API listens on (default 0.0.0.0)");
  f.add("kubelet-port", &o.kubelet_port, "PORT", "kubelet API port (default 10250)");
  f.group("Offline operation");
  f.add("autonomous", &o.autonomous, "",
        "start the last known pods when no server is reachable; the control plane does not replace "
        "them while this node is offline");
  f.add("encryption-keys-command", &o.encryption_keys_command, "CMD",
        "shell command that prints the base64 32-byte key for the offline cache (default: a key "
        "generated in the data directory)");
  add_registry_flags(f, o);
}

// Flags shared by servers and agents.
void add_node_flags(cmdutil::Flags& f, ServerOptions& o) {
  f.group("Node");
  f.add("kubelet-config", &o.kubelet_config, "FILE",
        "KubeletConfiguration file: max pods, eviction thresholds, image garbage collection, "
        "static pods");
  f.add("node-external-ip", &o.node_external_ips, "ADDR[,ADDR]",
        "public IP address of this node, or one per IP family; it need not be on an interface");
  f.add("node-label", &o.node_labels, "KEY=VALUE,...", "labels to set on this node");
  f.add("node-taint", &o.node_taints, "KEY=VALUE:EFFECT,...",
        "taints to set when this node first registers");
  f.add("container-runtime-endpoint", &o.container_runtime_socket, "SOCKET",
        "run pods in the CRI runtime at this socket, such as "
        "unix:///run/containerd/containerd.sock (default: the built-in runtime)");
  f.add("seccomp-default", &o.seccomp_default, "",
        "give containers without a seccomp profile the profile RuntimeDefault");
  f.add("node-pod-security", &o.node_pod_security, "LEVEL",
        "Pod Security level that this node enforces whatever the API server admits: privileged "
        "(default), baseline or restricted");
  f.add("deleted-volume-retention", &o.deleted_volume_retention, "DURATION",
        "how long this node keeps the data of deleted local-path volumes for skiff undo; 0 removes "
        "it at once (default: --history on a server, 24h on an agent)");
  f.group("Images and registries");
  f.add("image-credential-provider-config", &o.credential_providers, "FILE",
        "CredentialProviderConfig file that lists image credential provider plugins");
  f.add("image-credential-provider-bin-dir", &o.credential_provider_dir, "DIR",
        "directory of the image credential provider plugins");
  add_node_network_flags(f, o);
}

Result<void> complete_store_options(ServerOptions& o) {
  // Later errors quote the value, and the SQL connection strings of k3s contain passwords.
  if (o.datastore.find_first_of("@?=") != std::string::npos) {
    return bad_request(
        "--datastore must not contain credentials or parameters: use sqlite, memory or an "
        "http(s):// etcd endpoint with --datastore-user");
  }
  if (o.datastore != "sqlite" && o.datastore != "memory" && !o.external_datastore()) {
    return bad_request("unknown --datastore \"" + o.datastore +
                       "\": use sqlite, memory or an http(s):// etcd endpoint");
  }
  if (o.durability != "full" && o.durability != "relaxed") {
    return bad_request("unknown --durability \"" + o.durability + "\": use full or relaxed");
  }
  const std::string* needs_etcd[] = {&o.datastore_ca, &o.datastore_cert, &o.datastore_key,
                                     &o.datastore_user, &o.datastore_password_file};
  for (const std::string* value : needs_etcd) {
    if (o.external_datastore() || value->empty()) continue;
    return bad_request("--datastore-... flags require etcd; set --datastore to an etcd endpoint");
  }
  if (o.datastore_user.empty() != o.datastore_password_file.empty()) {
    return bad_request("--datastore-user and --datastore-password-file must be set together");
  }
  if (o.datastore_cert.empty() != o.datastore_key.empty()) {
    return bad_request("--datastore-certfile and --datastore-keyfile must be set together");
  }
  if (o.history.empty()) o.history = o.external_datastore() ? "1h" : "24h";
  const auto age = parse_duration_flag(o.history);
  if (!age) return annotate(age.error(), "--history");
  o.history_age = *age;
  const auto size = api::Quantity::parse(o.history_bytes);
  if (!size || size->negative()) {
    return bad_request("--history-bytes " + o.history_bytes +
                       ": expected a size such as 256Mi or 1G");
  }
  o.history_size = static_cast<std::size_t>(size->value());
  if (!o.encryption_keys.empty() && !o.encryption_keys_command.empty()) {
    return bad_request("--encryption-keys and --encryption-keys-command are mutually exclusive");
  }
  return {};
}

std::string tenth_addresses(const std::string& service_cidr) {
  const auto ranges = netlink::Ranges::parse(service_cidr);
  std::vector<std::string> addresses;
  if (!ranges) return "";
  for (const netlink::Prefix& range : ranges->list) {
    const netlink::IpAddress tenth = netlink::nth_address(range, 10);
    if (!range.contains(tenth)) return "";
    addresses.push_back(tenth.to_string());
  }
  return join(addresses, ",");
}

// Validates --cluster-dns and translates k3s' component names.
Result<void> complete_addon_options(ServerOptions& o) {
  for (const std::string_view address : split_nonempty(o.nameservers, ",")) {
    const auto parsed = netlink::IpAddress::parse(address);
    if (!parsed) return annotate(parsed.error(), "--cluster-dns");
  }
  // As in k3s, pods keep using the usual address, where the replacement is expected.
  if (o.disabled("coredns") && o.nameservers.empty() && !o.agent) {
    o.nameservers = o.default_dns_addresses();
  }
  std::ranges::replace(o.disable, std::string("coredns"), std::string("dns"));
  for (const auto& c : feature_components(o.features, o.agent)) {
    if (!c.alias.empty()) std::ranges::replace(o.disable, c.alias, c.name);
  }
  return {};
}

Result<void> normalize_runtime_endpoint(ServerOptions& o) {
  constexpr std::string_view kScheme = "unix://";
  std::string& socket = o.container_runtime_socket;
  if (socket.empty()) return {};
  if (socket.starts_with(kScheme)) socket.erase(0, kScheme.size());
  if (!socket.starts_with('/'))
    return bad_request("--container-runtime-endpoint: expected unix:///PATH or /PATH");
  if (o.registries.empty()) return {};
  return bad_request(
      "--registries has no effect with --container-runtime-endpoint; configure registries in that "
      "runtime");
}

Result<api::pod_security::Level> parse_security_level(const std::string& name) {
  using enum api::pod_security::Level;
  if (name == "privileged") return privileged;
  if (name == "baseline") return baseline;
  if (name == "restricted") return restricted;
  return bad_request("unknown --node-pod-security \"" + name +
                     "\": use privileged, baseline or restricted");
}

Result<void> complete_node_options(ServerOptions& o) {
  o.deleted_volume_age = o.history_age > Duration::zero() ? o.history_age : 24h;
  if (!o.deleted_volume_retention.empty()) {
    const auto age = parse_duration_flag(o.deleted_volume_retention);
    if (!age) return annotate(age.error(), "--deleted-volume-retention");
    o.deleted_volume_age = *age;
  }
  for (const std::string& label : o.node_labels) {
    if (label.find('=') == std::string::npos)
      return bad_request("--node-label " + label + ": expected KEY=VALUE");
  }
  SKIFF_CHECK(check_node_metadata(o));
  SKIFF_CHECK(normalize_runtime_endpoint(o));
  SKIFF_TRY(o.node_pod_security_level, parse_security_level(o.node_pod_security));
  for (const std::string& taint : o.node_taints) {
    const bool has_effect = taint.ends_with(":NoSchedule") ||
                            taint.ends_with(":PreferNoSchedule") || taint.ends_with(":NoExecute");
    if (!has_effect) {
      return bad_request(
          "--node-taint " + taint +
          ": expected KEY=VALUE:EFFECT, with NoSchedule, PreferNoSchedule or NoExecute");
    }
  }
  if (o.https_port < 1 || o.https_port > 65535 || o.kubelet_port < 1 || o.kubelet_port > 65535) {
    return bad_request("--https-port and --kubelet-port must be between 1 and 65535");
  }
  const std::vector<std::string> known = component_names(o.features, o.agent);
  for (const std::string& name : o.disable) {
    if (std::ranges::count(known, name) != 0) continue;
    return bad_request("unknown component \"" + name + "\" for --disable: use " +
                       join(known, ", "));
  }
  for (const auto& feature : o.features) SKIFF_CHECK(feature->check_flags());
  return {};
}

// Without --emulated-version, the gates are checked once the cluster's version is known.
Result<void> check_emulation(const ServerOptions& o) {
  const auto gates = api::parse_gate_settings(o.feature_gates);
  if (!gates) return annotate(gates.error(), "--feature-gates");
  if (o.emulated_version.empty()) return {};
  const auto release = api::parse_release(o.emulated_version);
  if (!release) return annotate(release.error(), "--emulated-version " + o.emulated_version);
  for (const auto& [name, enabled] : *gates) {
    const Result<void> valid = api::check_gate(*release, name, enabled);
    if (!valid) return annotate(valid.error(), "--feature-gates");
  }
  return {};
}

Result<void> complete_server_options(ServerOptions& o) {
  SKIFF_CHECK(complete_store_options(o));
  SKIFF_CHECK(complete_cluster_options(o));
  SKIFF_CHECK(check_emulation(o));
  SKIFF_CHECK(complete_network_options(o));
  const auto period = parse_duration_flag(o.autoscaler_period);
  if (!period || *period < 1s) {
    return bad_request("--horizontal-pod-autoscaler-sync-period " + o.autoscaler_period +
                       ": expected a duration such as 15s");
  }
  o.autoscaler_interval = *period;
  SKIFF_CHECK(complete_addon_options(o));
  return complete_node_options(o);
}

Result<void> complete_agent_options(ServerOptions& o) {
  const std::string missing_server = "skiff agent requires --server https://HOST:6443";
  if (o.servers.empty() && !o.kubelet_only())
    return bad_request(missing_server + " or --kubeconfig");
  for (std::string& server : o.servers) {
    while (server.ends_with('/')) server.pop_back();
    if (!server.starts_with("https://")) return bad_request(missing_server + ", not " + server);
  }
  if (!o.servers.empty()) o.server = o.servers.front();
  o.agent = true;
  SKIFF_CHECK(complete_network_options(o));
  SKIFF_CHECK(complete_addon_options(o));
  return complete_node_options(o);
}

Result<ServerOptions> parse(std::span<const std::string> args,
                            std::span<const std::string> environment, bool agent) {
  ServerOptions options;
  cmdutil::Flags flags;
  add_role_flags(flags, options, agent);
  SKIFF_TRY(const auto rest, flags.parse(args));
  if (!rest.empty()) return bad_request("unexpected argument \"" + rest.front() + "\"");
  if (options.help) return options;
  for (const auto& [name, value] : settings_in_environment(environment, agent)) {
    api::Value setting = api::Value::object();
    setting.set(name, value);
    SKIFF_CHECK(flags.load(setting, "environment"));
  }
  if (!options.config.empty()) {
    SKIFF_TRY(const auto document, cmdutil::read_config_files(options.config));
    SKIFF_CHECK(flags.load(document, options.config));
  }
  if (agent) SKIFF_CHECK(apply_kubeconfig_flags(flags, options));
  if (options.data_dir.empty()) options.data_dir = cmdutil::default_data_dir();
  options.data_dir = cmdutil::normal_path(options.data_dir);
  SKIFF_CHECK(read_join_token_files(options));
  if (options.node_name.empty()) options.node_name = NodeRecord::read(options.data_dir).node_name;
  if (options.node_name.empty()) options.node_name = default_node_name();
  if (options.cni_plugin_dirs.empty()) options.cni_plugin_dirs = {"/opt/cni/bin", "/usr/lib/cni"};
  if (options.default_registry == "none") options.default_registry.clear();
  return options;
}

std::string help_of(bool agent) {
  ServerOptions options;
  cmdutil::Flags flags;
  add_role_flags(flags, options, agent);
  return "\n\n" + flags.help();
}

}  // namespace

bool ServerOptions::disabled(std::string_view component) const {
  return std::find(disable.begin(), disable.end(), component) != disable.end();
}

bool ServerOptions::external_datastore() const {
  return datastore.starts_with("http://") || datastore.starts_with("https://");
}

std::string ServerOptions::own_url() const {
  const bool v6 = node_ip.find(':') != std::string::npos;
  return "https://" + (v6 ? "[" + node_ip + "]" : node_ip) + ":" + std::to_string(https_port);
}

std::string ServerOptions::default_dns_addresses() const { return tenth_addresses(service_cidr); }

std::string ServerOptions::cluster_dns() const {
  const auto ranges = netlink::Ranges::parse(service_cidr);
  if (disabled("dns") || !ranges) return "";
  // The server moves to the address in --cluster-dns only if that is a cluster IP. Others belong to
  // a cache or replacement, such as NodeLocal DNSCache.
  std::vector<std::string> addresses;
  for (const netlink::Prefix& range : ranges->list) {
    std::string chosen = tenth_addresses(range.to_string());
    for (const std::string_view text : split_nonempty(nameservers, ",")) {
      const auto address = netlink::IpAddress::parse(text);
      if (!address || !range.contains(*address)) continue;
      chosen = address->to_string();
      break;
    }
    if (chosen.empty()) return "";
    addresses.push_back(std::move(chosen));
  }
  return join(addresses, ",");
}

std::vector<std::pair<std::string, std::string>> settings_in_environment(
    std::span<const std::string> environment, bool agent) {
  constexpr std::string_view kVariablePrefix = "SKIFF_";
  ServerOptions unused;
  cmdutil::Flags flags;
  add_role_flags(flags, unused, agent);
  std::vector<std::pair<std::string, std::string>> out;
  for (const std::string& variable : environment) {
    const std::size_t equals = variable.find('=');
    if (!variable.starts_with(kVariablePrefix) || equals >= variable.size() - 1) continue;
    std::string name = lower(variable.substr(0, equals).substr(kVariablePrefix.size()));
    std::replace(name.begin(), name.end(), '_', '-');
    // Other variables with the prefix belong to other commands, or to the other role.
    if (name == "help" || !flags.has(name)) continue;
    out.emplace_back(std::move(name), variable.substr(equals + 1));
  }
  return out;
}

Result<ServerOptions> parse_server_options(std::span<const std::string> args,
                                           std::span<const std::string> environment) {
  SKIFF_TRY(ServerOptions options, parse(args, environment, false));
  if (options.help) return options;
  SKIFF_CHECK(complete_server_options(options));
  if (options.encrypt.empty()) options.encrypt = {"secrets"};
  if (options.pod_network.empty()) options.pod_network = "plain";
  return options;
}

void add_role_flags(cmdutil::Flags& flags, ServerOptions& options, bool agent) {
  (agent ? add_agent_flags : add_server_flags)(flags, options);
  add_node_flags(flags, options);
  for (const auto& feature : options.features) {
    flags.set_experimental(feature->maturity() == Feature::Maturity::experimental);
    feature->add_flags(flags, agent ? Feature::Role::agent : Feature::Role::server);
  }
  flags.set_experimental(false);
}

bool is_agent_component(std::string_view component) {
  return std::ranges::count(component_names(make_features(), true), component) != 0;
}

std::string server_help() {
  return "usage: skiff server [FLAGS]\n\nRuns the control plane and a node." + help_of(false);
}

Result<ServerOptions> parse_agent_options(std::span<const std::string> args,
                                          std::span<const std::string> environment) {
  SKIFF_TRY(ServerOptions options, parse(args, environment, true));
  options.agent = true;
  if (options.help) return options;
  SKIFF_CHECK(complete_agent_options(options));
  return options;
}

std::string agent_help() {
  return "usage: skiff agent --server URL --token TOKEN [FLAGS]\n"
         "       skiff agent --kubeconfig FILE [FLAGS]\n\n"
         "Runs an agent (worker) node that joins an existing cluster." +
         help_of(true);
}

}  // namespace skiff::daemon
