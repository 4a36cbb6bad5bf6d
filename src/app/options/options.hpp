// `skiff server` and `skiff agent`: flags, configuration file, defaults.
#pragma once

#include <memory>
#include <span>
#include <string>
#include <vector>

#include "options/snapshot_options.hpp"
#include "skiff/base/clock.hpp"
#include "skiff/base/result.hpp"

namespace skiff::app {

struct AccessOptions;  // access_options.hpp
std::shared_ptr<AccessOptions> default_access_options();

// What others made for an API server: files, as kube-apiserver's flags name them. "": our own.
struct GivenIdentity {
  std::string certificate;  // it serves with
  std::string key;
  std::string client_ca;  // an additional CA for client certificates
  std::string service_account_key;
  std::string service_account_issuer;
};

struct ServerOptions {
  std::string data_dir;  // default: /var/lib/skiff as root, ~/.local/share/skiff otherwise
  std::string bind_address = "0.0.0.0";
  std::int64_t https_port = 6443;
  std::int64_t kubelet_port = 10250;
  std::string node_name;  // default: the host's name, lower case
  std::string node_ip;    // default: that of the default route, else of lo
  // Of the other family than node_ip: what --node-ip names after a comma, or the machine has; "".
  std::string second_node_ip;
  std::vector<std::string> tls_san;
  std::string write_kubeconfig;  // a second copy; DATA_DIR/kubeconfig is always written
  std::vector<std::string> disable;
  std::string cluster_cidr = "10.42.0.0/16";
  std::string service_cidr = "10.43.0.0/16";
  std::string node_ports = "30000-32767";
  std::string cluster_domain = "cluster.local";
  std::string pod_network;  // plain, wireguard or cni; of an agent also "": the cluster's
  std::string cni_config_dir = "/etc/cni/net.d";
  std::vector<std::string> cni_plugin_dirs;  // default: /opt/cni/bin, /usr/lib/cni
  std::string token;
  std::string datastore = "sqlite";
  std::string datastore_prefix = "/skiff";  // of an etcd's keys
  std::string datastore_ca;                 // files; what their flags are called
  std::string datastore_cert;
  std::string datastore_key;
  std::string datastore_user;
  std::string datastore_password;  // a file
  std::string durability = "full";
  std::string history;  // default: 24h, over an etcd 1h
  std::string history_bytes = "256Mi";
  Duration history_age{};                      // `history` as a duration; 0: age does not matter
  std::size_t history_size = 0;                // `history_bytes` as a number; 0: no bound
  std::vector<std::string> encrypt;            // {"secrets"} when nothing is said
  std::string encryption_keys;                 // a file
  std::string encryption_keys_command;         // or what prints them
  std::string default_registry = "docker.io";  // where short image names are pulled from; "": none
  std::string registries;      // a registries.yaml; "": that of /etc/skiff, if there is one
  std::string kubelet_config;  // a KubeletConfiguration, YAML
  std::vector<std::string> node_labels;  // "KEY=VALUE"
  std::vector<std::string> node_taints;  // "KEY=VALUE:EFFECT"
  std::vector<std::string> manifests;    // directories beside DATA_DIR/manifests
  std::string helm_job_image = "rancher/klipper-helm:v0.9.8-build20250709";
  std::string ingress_ports = "80,443";  // for HTTP and HTTPS
  std::string proxy_mode;                // of this node: nftables, userspace or "", which decides
  std::string ingress_log;           // a file; default: DATA_DIR/logs/ingress.log; "none": nowhere
  std::string credential_providers;  // a CredentialProviderConfig, or a directory of them
  std::string credential_provider_dir;  // directory of the plugin binaries
  std::string log_level = "info";
  std::string config;
  bool cluster_init = false;
  bool cluster_reset = false;
  std::string server;  // joins the servers here; `token` is the join token then
  // Of an agent: all the servers it was told of; `server` is the one it speaks to.
  std::vector<std::string> servers;
  std::string scheduler_config;  // a file with a KubeSchedulerConfiguration
  std::int64_t simulated_nodes = 0;
  std::string simulated_pods;  // a file with rules
  std::string autoscaler_period = "15s";
  Duration autoscaler_every{};  // the same as a duration
  std::string snapshot_schedule = "0";
  std::int64_t snapshot_retention = 5;
  std::string snapshot_dir;   // default: DATA_DIR/snapshots
  Duration snapshot_every{};  // `snapshot_schedule` as a duration; 0: none
  SnapshotPlaces snapshots;
  // Not a flag: a copy of a cluster (skiff fork). Pods are said to run; dead nodes mean nothing.
  bool fork = false;
  // Not a flag: an API server and nothing else, as kube-apiserver is one (skiff envtest).
  bool api_alone = false;
  GivenIdentity given;
  // Not a flag: a node alone (skiff agent), which knows few of the flags; the cluster's ranges are
  // those its server names.
  bool agent = false;
  bool help = false;
  // Who may do what, and what is noted of it; never null.
  std::shared_ptr<AccessOptions> access = default_access_options();

  bool disabled(std::string_view component) const;
  bool external_datastore() const;  // etcd
  // Of this machine's addresses only `bind_address` answers.
  bool binds_one_address() const { return bind_address != "0.0.0.0" && bind_address != "::"; }
  // https://NODE-IP:PORT, where other servers reach this one. `node_ip` must be known by then.
  std::string own_url() const;
  // The address of the Service kube-dns; "" when this cluster has no DNS of ours.
  std::string cluster_dns() const;
  std::string kubeconfig() const { return data_dir + "/kubeconfig"; }
};

// Reads flags and then the file named by --config. Fails with one line for the user.
Result<ServerOptions> parse_server_options(std::span<const std::string> args);
std::string server_help();
// The same for `skiff agent`.
Result<ServerOptions> parse_agent_options(std::span<const std::string> args);
std::string agent_help();

// "90s", "30m", "24h", "7d"; "0" is none. bad_request with what is wanted.
Result<Duration> parse_span(std::string_view text);

// The two numbers of --ingress-ports. bad_request with what is wanted.
Result<std::pair<std::uint16_t, std::uint16_t>> parse_ingress_ports(std::string_view text);

// The data directory used when none is given.
std::string default_data_dir();

}  // namespace skiff::app
