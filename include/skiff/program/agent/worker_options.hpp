// The options of the node components, on servers and agents. Errors are one line for the user.
#pragma once

#include "skiff/node/kubelet/kubelet.hpp"
#include "skiff/node/network/cni.hpp"
#include "skiff/node/proxy/proxy.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/program/daemon/node_options.hpp"
#include "skiff/program/daemon/settings.hpp"

namespace skiff::agent {

enum class ProxyMode : std::uint8_t { nftables, userspace };

struct NodePortAddresses {
  std::optional<netlink::Prefix> range;  // empty: the node's IPs

  static Result<NodePortAddresses> parse(std::string_view text);
  std::string to_string() const { return range ? range->to_string() : "primary"; }
};

struct WorkerOptions {
  // The kubelet's cluster_dns and cluster_domain have this value unless its file sets them, because
  // an agent reads the file before it learns the cluster's values.
  static constexpr const char* kFromCluster = "(cluster)";

  // The Worker adds what it derives from the NodeOptions.
  kubelet::Options kubelet;
  proxy::Options proxy;
  network::CniOptions cni;
  runtime::ImageOptions images;
  // If set, returns what the kubelet attaches pods to in place of `network`, which outlives it.
  std::function<std::unique_ptr<network::PodNetwork>(Env env, network::PodNetwork& network)>
      wrap_pod_network;

  std::vector<daemon::KeyValue> labels;
  std::optional<ProxyMode> proxy_mode;  // empty: detected
  std::vector<NodePortAddresses> node_port_addresses;
  // The API will never answer. Static pods then start without waiting for NetworkPolicies.
  bool static_pods_only = false;
  std::string runtime_socket;  // of a CRI runtime; "": the built-in runtime

  std::string kubelet_config;  // this and the following are paths for load_files()
  std::string registries;
  std::string credential_providers;
  std::string credential_provider_dir;

  WorkerOptions();
  void add_flags(cmdutil::Flags& flags);
  // Checks combinations of flags.
  Result<void> check(const daemon::NodeOptions& node) const;
  // Calls Feature::configure_node(), and applies the files to `kubelet` and `images`. Flags take
  // precedence over the files. Call once. Blocks.
  Result<void> load_files(const daemon::NodeOptions& node);
};

}  // namespace skiff::agent
