// What every part of a server or an agent may know about its machine. Each component has options of
// its own for everything else.
#pragma once

#include "skiff/program/daemon/cluster_settings.hpp"
#include "skiff/program/feature/feature.hpp"

namespace skiff::daemon {

struct NodeOptions {
  bool agent = false;  // else a server
  std::string data_dir = {};
  std::string node_name = {};
  // At most one per family, the primary first. Detected before any component is created.
  Addresses ips = {};
  Addresses external_ips = {};  // at most one per family
  netlink::IpAddress bind_address = {};
  std::uint16_t kubelet_port = 10250;
  std::uint16_t https_port = 6443;                           // of a server
  std::optional<netlink::IpAddress> advertise_address = {};  // of a server; see advertised_ip()
  std::vector<std::string> disable = {};                     // components, without aliases
  ClusterSettings cluster = {};
  // They hold the values of their own flags. Copies share them.
  Features features = make_features();

  void add_flags(cmdutil::Flags& flags);  // also those of `cluster`
  void add_feature_flags(cmdutil::Flags& flags) const;
  // Fills in the defaults that depend on other flags, and checks combinations.
  Result<void> complete();

  // Makes the default `bind_address` cover both families.
  void listen_on_ipv6() {
    if (!binds_one_address()) bind_address.v6 = true;
  }

  bool disabled(std::string_view component) const;
  // The names that --disable accepts in this role, without aliases.
  std::vector<std::string> component_names() const;
  bool runs_pod_network() const { return !disabled("kubelet") && !disabled("network"); }
  // `cluster` and the disabled features that agents inherit, as strings by flag name.
  api::Value shared_settings() const;

  // "" if there is no such address.
  std::string node_ip() const { return ips.empty() ? "" : ips[0].to_string(); }
  std::string second_node_ip() const { return ips.size() < 2 ? "" : ips[1].to_string(); }
  bool binds_one_address() const { return !bind_address.unspecified(); }
  // Where programs on this machine reach its listeners, and https://THAT:PORT for the API server.
  std::string local_address() const;
  std::string local_url() const;
  // https://NODE-IP:PORT, where other servers reach this one.
  std::string own_url() const;
  // The server's endpoint in the Service default/kubernetes: --advertise-address, else the external
  // IP, else the node IP, in the Service's family.
  std::optional<netlink::IpAddress> advertised_ip() const;
  // https://ADVERTISED-IP:PORT if the administrator has chosen that address, else "".
  std::string advertised_url() const;
  // The addresses of the built-in DNS server, one per family; empty if it is disabled.
  Addresses cluster_dns() const;
  std::string kubeconfig() const { return data_dir + "/kubeconfig"; }
};

// The components that `features` add to --disable of `skiff server` or `skiff agent`.
std::vector<Feature::Component> feature_components(const Features& features, bool agent);

}  // namespace skiff::daemon
