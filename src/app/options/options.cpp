#include "options/options.hpp"

#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <charconv>
#include <fstream>
#include <sstream>

#include "options/access_options.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/value.hpp"
#include "skiff/base/text.hpp"
#include "skiff/kubectl/flags.hpp"
#include "skiff/linux/ranges.hpp"

namespace skiff::app {
namespace {

constexpr std::array<std::string_view, 8> kComponents = {
    "scheduler", "controllers", "kubelet", "network", "proxy", "dns", "ingress", "helm"};
constexpr std::array<std::string_view, 4> kAgentComponents = {"network", "proxy", "dns", "ingress"};

void add_workload_flags(kubectl::Flags& f, ServerOptions& o) {
  f.group("Scheduling and autoscaling");
  f.add("scheduler-config", &o.scheduler_config, "FILE",
        "how pods are placed: a KubeSchedulerConfiguration (profiles, plug-ins, extenders)");
  f.add("horizontal-pod-autoscaler-sync-period", &o.autoscaler_period, "SPAN",
        "how often autoscalers look at their metrics (default 15s)");
  f.group("Simulation");
  f.add("sim-nodes", &o.simulated_nodes, "N",
        "so many nodes that are only simulated, beside the real ones");
  f.add("sim-pods", &o.simulated_pods, "FILE",
        "rules by which the pods on them start, end and fail");
  f.group("Add-ons");
  f.add("manifests", &o.manifests, "DIR,...",
        "more directories whose files are applied and kept applied, beside DATA_DIR/manifests");
  f.add("helm-job-image", &o.helm_job_image, "IMAGE",
        "what installs HelmCharts that name no jobImage (default " + o.helm_job_image + ")");
}

void add_network_flags(kubectl::Flags& f, ServerOptions& o) {
  f.group("Networking");
  f.add("cluster-cidr", &o.cluster_cidr, "CIDR[,CIDR]",
        "addresses of pods, IPv4, IPv6 or both (default 10.42.0.0/16; fd00:42::/56 where "
        "--node-ip is IPv6 alone)");
  f.add("service-cidr", &o.service_cidr, "CIDR[,CIDR]",
        "addresses of services, likewise (default 10.43.0.0/16; fd00:43::/112)");
  f.add("service-node-port-range", &o.node_ports, "A-B", "node ports (default 30000-32767)");
  f.add("cluster-domain", &o.cluster_domain, "NAME", "DNS domain (default cluster.local)");
}

void add_ingress_flags(kubectl::Flags& f, ServerOptions& o) {
  f.group("Networking");
  f.add("ingress-ports", &o.ingress_ports, "HTTP,HTTPS",
        "where this node serves Ingresses, from the first one on (default 80,443)");
  f.add("ingress-log", &o.ingress_log, "FILE",
        "where their requests are noted (default DATA_DIR/logs/ingress.log; none: nowhere)");
}

// Of servers and agents, as both run pods.
void add_registry_flags(kubectl::Flags& f, ServerOptions& o) {
  f.group("Images and registries");
  f.add(
      "default-registry", &o.default_registry, "HOST",
      "registry that image names without a host are pulled from when no local image has that name "
      "(default docker.io; none: they have to be present)");
  f.add("registries", &o.registries, "FILE",
        "mirrors, credentials and certificates of registries, as k3s' registries.yaml has them "
        "(default /etc/skiff/registries.yaml, if there is one)");
}

void add_storage_flags(kubectl::Flags& f, ServerOptions& o) {
  f.group("Datastore");
  f.add("datastore", &o.datastore, "KIND",
        "sqlite (default), memory (nothing is kept), or the http(s):// addresses of an etcd, with "
        "commas between them");
  f.add("datastore-prefix", &o.datastore_prefix, "PREFIX",
        "etcd: what all keys of this cluster begin with (default /skiff)");
  f.add("datastore-cafile", &o.datastore_ca, "FILE",
        "etcd: the authority its certificate is from (default: the system's)");
  f.add("datastore-certfile", &o.datastore_cert, "FILE", "etcd: certificate to show to it");
  f.add("datastore-keyfile", &o.datastore_key, "FILE", "etcd: the key of that certificate");
  f.add("datastore-user", &o.datastore_user, "NAME", "etcd: user, where it has authentication on");
  f.add("datastore-password-file", &o.datastore_password, "FILE", "etcd: the user's password");
  f.add("durability", &o.durability, "MODE",
        "full (default): a power cut loses nothing; relaxed: a power cut may lose writes of the "
        "last seconds that were already acknowledged, a crash of skiff alone loses nothing");
  f.add("history", &o.history, "SPAN",
        "how long what was overwritten or deleted can still be read and undone (default 24h; over "
        "an etcd 1h)");
  f.add("history-bytes", &o.history_bytes, "SIZE",
        "how much of it is kept on disk at most (default 256Mi; 0: no bound)");
  f.group("Encryption at rest");
  f.add("encrypt", &o.encrypt, "KIND,...",
        "what is encrypted on disk: plural names such as secrets,configmaps, or none (default "
        "secrets)");
  f.add("encryption-keys", &o.encryption_keys, "FILE",
        "keys, one a line, 32 bytes in base64; the first encrypts, all decrypt (default: made in "
        "the data directory)");
  f.add("encryption-keys-command", &o.encryption_keys_command, "CMD",
        "a shell command that prints the keys, for keys that must not lie on this disk");
  f.group("Snapshots and backup");
  f.add("snapshot-schedule", &o.snapshot_schedule, "SPAN",
        "take a snapshot every so often, such as 6h (default: none)");
  f.add("snapshot-retention", &o.snapshot_retention, "N", "how many of them are kept (default 5)");
  f.add("snapshot-dir", &o.snapshot_dir, "DIR", "where they are kept (default DATA_DIR/snapshots)");
  add_snapshot_flags(f, o.snapshots);
}

void add_flags(kubectl::Flags& f, ServerOptions& o) {
  f.group("General");
  f.add("data-dir", &o.data_dir, "DIR",
        "everything skiff keeps (default " + default_data_dir() + ")", 'd');
  f.add("config", &o.config, "FILE", "YAML file whose keys are these flags");
  f.add("disable", &o.disable, "COMPONENT,...",
        "leave out: scheduler, controllers, kubelet, network, proxy, dns, ingress, helm");
  f.add("log-level", &o.log_level, "LEVEL", "debug, info (default), warn, error or off");
  f.add("help", &o.help, "", "show this", 'h');
  f.group("API server");
  f.add("bind-address", &o.bind_address, "ADDR", "address the API listens on (default 0.0.0.0)");
  f.add("https-port", &o.https_port, "PORT", "port of the API (default 6443)");
  f.add("tls-san", &o.tls_san, "NAME,...", "more names or addresses for the serving certificate");
  f.add("write-kubeconfig", &o.write_kubeconfig, "FILE", "also write the kubeconfig here");
  f.group("High availability");
  f.add("cluster-init", &o.cluster_init, "",
        "be the first of several servers; a data directory of a single server is converted");
  f.add("server", &o.server, "URL", "join the cluster of the server at this address, with --token");
  f.add("token", &o.token, "TOKEN",
        "bearer token with full rights, beside the certificate; with --server: the join token that "
        "skiff token create prints there");
  f.add("cluster-reset", &o.cluster_reset, "",
        "the other servers are lost for good: make this one a cluster again, then stop");
  f.group("Node");
  f.add("node-name", &o.node_name, "NAME", "name of this node (default: the host's)");
  f.add("node-ip", &o.node_ip, "ADDR[,ADDR]",
        "address of this node, or one of each family (default: that of the default route)");
  f.add("kubelet-port", &o.kubelet_port, "PORT", "port of the node's own API (default 10250)");
  add_network_flags(f, o);
  add_ingress_flags(f, o);
  add_registry_flags(f, o);
  add_storage_flags(f, o);
  add_workload_flags(f, o);
  add_access_flags(f, *o.access);
}

void add_agent_flags(kubectl::Flags& f, ServerOptions& o) {
  f.group("Cluster");
  f.add("server", &o.servers, "URL,...",
        "the cluster: https://HOST:6443 of one of its servers, or of several");
  f.add("token", &o.token, "TOKEN",
        "what skiff token create --agent prints there; needed once, to join");
  f.group("General");
  f.add("data-dir", &o.data_dir, "DIR",
        "everything skiff keeps (default " + default_data_dir() + ")", 'd');
  f.add("config", &o.config, "FILE", "YAML file whose keys are these flags");
  f.add("disable", &o.disable, "COMPONENT,...", "leave out: network, proxy, dns, ingress");
  f.add("log-level", &o.log_level, "LEVEL", "debug, info (default), warn, error or off");
  f.add("help", &o.help, "", "show this", 'h');
  f.group("Node");
  f.add("node-name", &o.node_name, "NAME", "name of this node (default: the host's)");
  f.add("node-ip", &o.node_ip, "ADDR[,ADDR]",
        "address of this node, or one of each family (default: that it speaks to the server from)");
  f.add("bind-address", &o.bind_address, "ADDR",
        "address the node's own API listens on (default 0.0.0.0)");
  f.add("kubelet-port", &o.kubelet_port, "PORT", "its port (default 10250)");
  add_ingress_flags(f, o);
  add_registry_flags(f, o);
}

// Of servers and agents.
void add_node_flags(kubectl::Flags& f, ServerOptions& o) {
  f.group("Node");
  f.add("kubelet-config", &o.kubelet_config, "FILE",
        "settings of this node in the words of upstream's KubeletConfiguration");
  f.add("node-label", &o.node_labels, "KEY=VALUE,...", "labels of this node");
  f.add("node-taint", &o.node_taints, "KEY=VALUE:EFFECT,...",
        "taints of this node when it registers for the first time");
  f.group("Images and registries");
  f.add("image-credential-provider-config", &o.credential_providers, "FILE",
        "plug-ins that know how to log in to registries: a CredentialProviderConfig");
  f.add("image-credential-provider-bin-dir", &o.credential_provider_dir, "DIR",
        "the directory they are in");
  f.group("Networking");
  f.add(
      "proxy-mode", &o.proxy_mode, "MODE",
      "how this node leads clients to Services: nftables, or userspace where the machine lacks it "
      "(default: what works)");
  f.add("pod-network", &o.pod_network, "KIND",
        "plain (default), wireguard (encrypted between nodes) or cni (plug-ins that you install); "
        "agents take what the cluster had when they joined");
  f.add("cni-conf-dir", &o.cni_config_dir, "DIR",
        "cni: its configuration (default /etc/cni/net.d)");
  f.add("cni-bin-dir", &o.cni_plugin_dirs, "DIR,...",
        "cni: the plug-ins (default /opt/cni/bin,/usr/lib/cni)");
}

std::string host_name() {
  utsname names{};
  ::uname(&names);
  std::string name = lower(names.nodename);
  for (char& c : name) {
    if ((std::isalnum(static_cast<unsigned char>(c)) == 0) && c != '-' && c != '.') c = '-';
  }
  const std::string_view good = trim(name, "-.");
  return good.empty() ? "node" : std::string(good);
}

Result<api::Value> read_config(const std::string& path) {
  std::ifstream in(path);
  if (!in)
    return bad_request("cannot read --config " + path + ": no such file, or no right to read it");
  std::stringstream text;
  text << in.rdbuf();
  auto document = api::parse_yaml(text.str());
  if (!document) return annotate(document.error(), path);
  return document;
}

Result<void> check_cluster(const ServerOptions& o) {
  if (o.cluster_init && !o.server.empty()) {
    return bad_request("--cluster-init begins a cluster and --server joins one: give one of them");
  }
  if (o.cluster_reset && (o.cluster_init || !o.server.empty())) {
    return bad_request("--cluster-reset goes with neither --cluster-init nor --server");
  }
  const bool several = o.cluster_init || o.cluster_reset || !o.server.empty();
  if (o.external_datastore() && (o.cluster_init || o.cluster_reset)) {
    return bad_request(
        "servers over one etcd are a cluster without more ado: leave out --cluster-init and "
        "--cluster-reset");
  }
  if (several && !o.external_datastore() && o.datastore != "sqlite") {
    return bad_request("several servers keep their state on disk: leave out --datastore " +
                       o.datastore);
  }
  if (!o.server.empty() && !o.server.starts_with("https://")) {
    return bad_request("--server " + o.server + ": want https://HOST:PORT");
  }
  return {};
}

Result<void> check_store(ServerOptions& o) {
  if (o.datastore != "sqlite" && o.datastore != "memory" && !o.external_datastore()) {
    return bad_request("unknown --datastore \"" + o.datastore +
                       "\": use sqlite, memory or the http(s):// address of an etcd");
  }
  if (o.durability != "full" && o.durability != "relaxed") {
    return bad_request("unknown --durability \"" + o.durability + "\": use full or relaxed");
  }
  const std::string* needs_etcd[] = {&o.datastore_ca, &o.datastore_cert, &o.datastore_key,
                                     &o.datastore_user, &o.datastore_password};
  for (const std::string* value : needs_etcd) {
    if (o.external_datastore() || value->empty()) continue;
    return bad_request("--datastore-... flags are for an etcd: give its address with --datastore");
  }
  if (o.datastore_user.empty() != o.datastore_password.empty()) {
    return bad_request("--datastore-user and --datastore-password-file: give both or none");
  }
  if (o.datastore_cert.empty() != o.datastore_key.empty()) {
    return bad_request("--datastore-certfile and --datastore-keyfile: give both or none");
  }
  if (o.history.empty()) o.history = o.external_datastore() ? "1h" : "24h";
  const auto age = parse_span(o.history);
  if (!age) return annotate(age.error(), "--history");
  o.history_age = *age;
  const auto size = api::Quantity::parse(o.history_bytes);
  if (!size || size->negative()) {
    return bad_request("--history-bytes " + o.history_bytes + ": want a size such as 256Mi or 1G");
  }
  o.history_size = static_cast<std::size_t>(size->value());
  const auto every = parse_span(o.snapshot_schedule);
  if (!every) return annotate(every.error(), "--snapshot-schedule");
  o.snapshot_every = *every;
  if (o.snapshot_retention < 1) return bad_request("--snapshot-retention: want 1 or more");
  SKIFF_CHECK(check_snapshot_places(o.snapshots, o.snapshot_every > Duration::zero()));
  if (!o.encryption_keys.empty() && !o.encryption_keys_command.empty()) {
    return bad_request("--encryption-keys and --encryption-keys-command: give one of them");
  }
  return {};
}

// What the flags say of addresses, each range and each address checked for itself.
Result<void> check_addresses(ServerOptions& o) {
  const std::string given = o.node_ip;
  if (const std::size_t comma = given.find(','); comma != std::string::npos) {
    o.second_node_ip = given.substr(comma + 1);
    o.node_ip.resize(comma);
  }
  const auto first = netlink::IpAddress::parse(o.node_ip);
  const auto second = netlink::IpAddress::parse(o.second_node_ip);
  const bool bad_first = !o.node_ip.empty() && !first;
  const bool bad_second =
      !o.second_node_ip.empty() && (!second || !first || first->v6 == second->v6);
  if (bad_first || bad_second) {
    return bad_request("--node-ip " + given +
                       ": want an address, or one of IPv4 and one of IPv6 with a comma");
  }
  if (o.agent) return {};
  const ServerOptions usual;
  if (first && first->v6 && !second) {
    if (o.cluster_cidr == usual.cluster_cidr) o.cluster_cidr = "fd00:42::/56";
    if (o.service_cidr == usual.service_cidr) o.service_cidr = "fd00:43::/112";
  }
  const auto pods = netlink::Ranges::parse(o.cluster_cidr);
  if (!pods) return annotate(pods.error(), "--cluster-cidr");
  const auto services = netlink::Ranges::parse(o.service_cidr);
  if (!services) return annotate(services.error(), "--service-cidr");
  for (const netlink::Prefix& range : services->list) {
    if (pods->of(range.address.v6) != nullptr || o.disabled("kubelet")) continue;
    return bad_request("--service-cidr " + range.to_string() +
                       " needs pods of the same family: name a range "
                       "for them in --cluster-cidr too");
  }
  return {};
}

Result<void> check_node(const ServerOptions& o, std::span<const std::string_view> components) {
  for (const std::string& label : o.node_labels) {
    if (label.find('=') == std::string::npos)
      return bad_request("--node-label " + label + ": want KEY=VALUE");
  }
  for (const std::string& taint : o.node_taints) {
    const bool effect = taint.ends_with(":NoSchedule") || taint.ends_with(":PreferNoSchedule") ||
                        taint.ends_with(":NoExecute");
    if (!effect) {
      return bad_request("--node-taint " + taint +
                         ": want KEY=VALUE:EFFECT, with NoSchedule, PreferNoSchedule or NoExecute");
    }
  }
  if (o.https_port < 1 || o.https_port > 65535 || o.kubelet_port < 1 || o.kubelet_port > 65535) {
    return bad_request("ports lie between 1 and 65535");
  }
  SKIFF_CHECK(parse_ingress_ports(o.ingress_ports));
  const std::string& mode = o.proxy_mode;
  if (!mode.empty() && mode != "nftables" && mode != "userspace") {
    return bad_request("--proxy-mode " + mode + ": want nftables or userspace");
  }
  const std::string& network = o.pod_network;
  if (!network.empty() && network != "plain" && network != "wireguard" && network != "cni") {
    return bad_request("--pod-network " + network + ": want plain, wireguard or cni");
  }
  for (const std::string& name : o.disable) {
    if (std::find(components.begin(), components.end(), name) != components.end()) continue;
    std::string known;
    for (const std::string_view c : components)
      known += (known.empty() ? "" : ", ") + std::string(c);
    return bad_request("unknown component \"" + name + "\" for --disable: use " + known);
  }
  return {};
}

Result<void> check(ServerOptions& o) {
  SKIFF_CHECK(check_store(o));
  SKIFF_CHECK(check_cluster(o));
  SKIFF_CHECK(check_addresses(o));
  const auto period = parse_span(o.autoscaler_period);
  if (!period || *period < 1s) {
    return bad_request("--horizontal-pod-autoscaler-sync-period " + o.autoscaler_period +
                       ": want a span of time such as 15s");
  }
  o.autoscaler_every = *period;
  constexpr std::int64_t kMostSimulated = 1'000'000;
  if (o.simulated_nodes < 0 || o.simulated_nodes > kMostSimulated) {
    return bad_request("--sim-nodes: want a number from 0 to 1000000");
  }
  return check_node(o, kComponents);
}

Result<void> check_agent(ServerOptions& o) {
  const std::string wanted =
      "skiff agent takes --server https://HOST:6443, the address of the cluster's server";
  if (o.servers.empty()) return bad_request(wanted);
  for (std::string& server : o.servers) {
    while (server.ends_with('/')) server.pop_back();
    if (!server.starts_with("https://")) return bad_request(wanted + ", not " + server);
  }
  o.server = o.servers.front();
  o.agent = true;
  SKIFF_CHECK(check_addresses(o));
  return check_node(o, kAgentComponents);
}

Result<ServerOptions> parse(std::span<const std::string> args,
                            void (*add)(kubectl::Flags& flags, ServerOptions& options)) {
  ServerOptions options;
  kubectl::Flags flags;
  add(flags, options);
  add_node_flags(flags, options);
  SKIFF_TRY(const auto rest, flags.parse(args));
  if (!rest.empty()) return bad_request("unexpected argument \"" + rest.front() + "\"");
  if (options.help) return options;
  if (!options.config.empty()) {
    SKIFF_TRY(const auto document, read_config(options.config));
    SKIFF_CHECK(flags.load(document, options.config));
  }
  if (options.data_dir.empty()) options.data_dir = default_data_dir();
  if (options.node_name.empty()) options.node_name = host_name();
  if (options.cni_plugin_dirs.empty()) options.cni_plugin_dirs = {"/opt/cni/bin", "/usr/lib/cni"};
  if (options.default_registry == "none") options.default_registry.clear();
  return options;
}

std::string help_of(void (*add)(kubectl::Flags& flags, ServerOptions& options)) {
  ServerOptions options;
  kubectl::Flags flags;
  add(flags, options);
  add_node_flags(flags, options);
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

std::string ServerOptions::cluster_dns() const {
  const auto ranges = netlink::Ranges::parse(service_cidr);
  std::string out;
  if (disabled("dns") || !ranges) return out;
  for (const netlink::Prefix& range : ranges->list) {
    const netlink::IpAddress tenth = netlink::nth_address(range, 10);
    if (!range.contains(tenth)) return "";
    out += (out.empty() ? "" : ",") + tenth.to_string();
  }
  return out;
}

Result<Duration> parse_span(std::string_view text) {
  std::int64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  const std::string_view unit(end, static_cast<std::size_t>(text.data() + text.size() - end));
  constexpr std::int64_t kMost = 1'000'000;
  const bool good = error == std::errc() && number >= 0 && number <= kMost;
  if (good && unit == "s") return Duration(std::chrono::seconds(number));
  if (good && unit == "m") return Duration(std::chrono::minutes(number));
  if (good && unit == "h" && number <= kMost / 24) return Duration(std::chrono::hours(number));
  if (good && unit == "d" && number <= kMost / 576)
    return Duration(std::chrono::hours(24 * number));
  if (good && unit.empty() && number == 0) return Duration::zero();
  return bad_request("\"" + std::string(text) + "\" is no span of time: write 90s, 30m, 24h or 7d");
}

Result<std::pair<std::uint16_t, std::uint16_t>> parse_ingress_ports(std::string_view text) {
  std::pair<std::uint16_t, std::uint16_t> ports;
  const char* end = text.data() + text.size();
  const auto first = std::from_chars(text.data(), end, ports.first);
  const bool comma = first.ec == std::errc() && first.ptr != end && *first.ptr == ',';
  const auto second = std::from_chars(comma ? first.ptr + 1 : end, end, ports.second);
  const bool good = comma && second.ec == std::errc() && second.ptr == end;
  if (good && ports.first > 0 && ports.second > 0 && ports.first != ports.second) return ports;
  return Error{Code::bad_request,
               "--ingress-ports " + std::string(text) + ": want two ports, such as 80,443"};
}

std::string default_data_dir() {
  if (::geteuid() == 0) return "/var/lib/skiff";
  const char* data = std::getenv("XDG_DATA_HOME");
  if (data != nullptr && *data != '\0') return std::string(data) + "/skiff";
  const char* home = std::getenv("HOME");
  return std::string(home != nullptr ? home : ".") + "/.local/share/skiff";
}

Result<ServerOptions> parse_server_options(std::span<const std::string> args) {
  SKIFF_TRY(ServerOptions options, parse(args, add_flags));
  if (options.help) return options;
  SKIFF_CHECK(check(options));
  if (options.encrypt.empty()) options.encrypt = {"secrets"};
  if (options.pod_network.empty()) options.pod_network = "plain";
  return options;
}

std::string server_help() {
  return "usage: skiff server [FLAGS]\n\nRuns a whole cluster: control plane and a node." +
         help_of(add_flags);
}

Result<ServerOptions> parse_agent_options(std::span<const std::string> args) {
  SKIFF_TRY(ServerOptions options, parse(args, add_agent_flags));
  options.agent = true;
  if (options.help) return options;
  SKIFF_CHECK(check_agent(options));
  return options;
}

std::string agent_help() {
  return "usage: skiff agent --server URL --token TOKEN [FLAGS]\n\nRuns a further node of a "
         "cluster." +
         help_of(add_agent_flags);
}

}  // namespace skiff::app
