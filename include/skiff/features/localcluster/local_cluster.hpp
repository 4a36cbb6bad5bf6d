// Local clusters created by `skiff up`. Each has a name and a directory, which holds all of its
// state while it is stopped, except for the image layers in CLUSTERS/.image-cache, and its named
// saves in CLUSTERS/.save-NAME.
//
//   CLUSTERS/NAME/cluster.yaml   its settings (`LocalClusterSettings`)
//                 lock           held by its supervisor process
//                 log            output of the supervisor and the nodes
//                 ports          forwarded host ports, written by the supervisor; stays if it fails
//                 registry/      images that were pushed to the cluster's registry
//                 resolv.conf    the nodes' /etc/resolv.conf, written by the supervisor
//                 saved/         the state of `skiff save`
//                 skiff          the executable that the nodes run
//                 node-1/ ...    the data directory of each node; node-1 is the server
//                 node-1/root/   the node's root file system
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "skiff/api/quantity.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::localcluster {

// Whether this process runs in skiff's container image, outside its nodes.
bool in_container_image();
// There, the dashboard has a fixed port, so that it can be published. The process that serves it
// holds a lockf(3) lock on this file.
inline constexpr std::uint16_t kImageDashboardPort = 9800;
inline constexpr const char* kImageDashboardLock = "/run/skiff-dashboard.lock";

// A context that `skiff up` added to one of the user's kubeconfig files.
struct AddedContext {
  std::string kubeconfig;  // absolute path
  std::string name;
  bool created_kubeconfig = false;  // the file did not exist before
  std::string ca_digest = {};       // identifies its entries after the cluster has got another CA
};

// --publish HOST-PORT:PORT[/udp]
struct PublishedPort {
  std::uint16_t host = 0;
  std::uint16_t cluster = 0;
  bool udp = false;
  static Result<PublishedPort> parse(std::string_view text);
  std::string to_string() const;
  bool operator==(const PublishedPort&) const = default;
};

// --mounts SOURCE[:TARGET[:ro|squash]]
struct NodeMount {
  std::string source;
  std::string target;  // absolute
  bool read_only = false;
  bool squash = false;  // all users of the node act as the cluster's owner
  static Result<NodeMount> parse(std::string_view text);
  std::string to_string() const;
  bool operator==(const NodeMount&) const = default;
};

// --allow-host-ports PORT
struct AllowedPort {
  std::uint16_t number = 0;
  static Result<AllowedPort> parse(std::string_view text);
  std::string to_string() const;
  bool operator==(const AllowedPort&) const = default;
};

// --labels NODE:KEY=VALUE
struct NodeLabel {
  std::int64_t node = 0;
  std::string key;
  std::string value;
  static Result<NodeLabel> parse(std::string_view text);
  std::string to_string() const;
  bool operator==(const NodeLabel&) const = default;
};

// --node-size [NODE:]RESOURCE=QUANTITY
struct NodeResource {
  std::int64_t node = 0;  // 0: all nodes
  std::string name;       // "cpu" or "memory"
  api::Quantity amount;
  static Result<NodeResource> parse(std::string_view text);
  std::string to_string() const;
  bool operator==(const NodeResource&) const = default;
};

// --share-home
enum class HomeSharing : std::uint8_t { read_write, read_only, none };
// From "rw", "ro" or "none".
Result<HomeSharing> parse_home_sharing(std::string_view text);

// A host port that always leads to one port of one node.
struct PortMapping {
  std::string address;     // IPv4, on the host
  std::uint16_t host = 0;  // 0: any free port
  std::uint16_t port = 0;
  bool udp = false;
  bool operator==(const PortMapping&) const = default;
};

// What only one node has. No flag sets this or ClusterConventions: both come from the cluster file
// of another tool.
struct NodeSettings {
  std::string name;                // of its Node and its host; "": node_name()
  bool server = false;             // the first node is one in any case
  std::vector<std::string> flags;  // each "--NAME=VALUE", with the paths that the node sees
  api::Value kubelet;              // fields of a KubeletConfiguration, or null
  api::Value registries;           // the content of a --registries file, or null
  std::vector<NodeMount> mounts;   // a missing source is created as a directory
  std::vector<PortMapping> ports;
  bool operator==(const NodeSettings&) const = default;
};

struct ClusterConventions {
  // The name of its kubeconfig entries, which no other cluster may have.
  // "": LocalCluster::context(), or a variation that is unused.
  std::string context;
  std::string kubeconfig_host;       // in the URL of those entries; "": 127.0.0.1
  bool only_mapped_ports = false;    // the ports of Services, pods and Ingresses are not forwarded
  bool standard_is_default = false;  // the StorageClass "standard", in place of "local-path"
  std::optional<std::vector<std::string>> search_domains;  // of the nodes; unset: the host's
  std::string provider_prefix;  // followed by a node's name, its providerID; "": nodes have none
  bool operator==(const ClusterConventions&) const = default;
};

// A label of the nodes that have a NodeSettings::name: their node_name().
inline constexpr const char* kNodeDirectoryLabel = "skiff.io/local-node";

// Lists hold the values of the flags of `skiff up`, with absolute paths.
struct LocalClusterSettings {
  std::int64_t nodes = 1;
  std::int64_t port = 6443;  // of the API, on this machine and in the cluster
  std::int64_t registry_port = 5005;
  // A container engine cannot publish a port of the loopback interface.
  std::string address = in_container_image() ? "0.0.0.0" : "127.0.0.1";
  std::string home;       // of who created the cluster; may be empty
  std::int64_t user = 0;  // UID of who created the cluster, also through sudo
  HomeSharing share_home = HomeSharing::none;
  bool share_home_chosen = false;  // by the user; up to version 0.2.0, read_write was the default
  // Paths on the nodes that stand for a folder of the host. Pods can use only those that are
  // shared.
  std::set<std::string> withheld_paths;
  bool logins = true;          // nodes pull with the registry logins of Docker and Podman
  bool logins_chosen = false;  // by the user; otherwise, a cluster of another tool gets none
  bool image_cache = false;    // the layers are in the cache beside the cluster; never changes
  std::vector<NodeResource> node_sizes;
  std::vector<std::string> stopped_nodes;  // name_of_node(), from `skiff node stop`
  std::vector<NodeLabel> labels;
  std::vector<PublishedPort> publish;
  std::vector<AllowedPort> allow_host_ports;
  std::string network;  // the user's clusters with the same one reach each other; "": none
  std::vector<NodeMount> mounts;
  std::vector<std::string> server_flags;  // each "--NAME=VALUE"
  // The registry ports of the clusters that this is a copy of. Its image names contain them.
  std::vector<std::string> original_registry_ports;
  std::vector<AddedContext> contexts;       // one per file, the latest last
  std::vector<NodeSettings> node_settings;  // from the first node on; may be shorter or longer
  ClusterConventions conventions;

  bool shares_home_unasked() const {
    return share_home == HomeSharing::read_write && !share_home_chosen;
  }
  bool has_logins_unasked() const {
    return logins && !logins_chosen && !conventions.context.empty();
  }
  const NodeSettings& of_node(std::int64_t number) const;
  // The name of the Node object. The node's directory always has node_name().
  std::string name_of_node(std::int64_t number) const;
  // For either of those names; 0 for any other.
  std::int64_t number_of_node(std::string_view name) const;
  std::int64_t servers() const;  // they are the first nodes
};

// A line of the file `ports`.
struct ForwardedAddress {
  std::string name;     // "default/web:80", "ingress:443"; with "/udp" for UDP
  std::string address;  // "127.0.0.1:8080"
};

std::string node_name(std::int64_t number);       // "node-2"
std::int64_t node_number(std::string_view name);  // 0 for any other name

class LocalCluster {
 public:
  static constexpr const char* kSettingsFile = "cluster.yaml";

  // The existing cluster of that name, or else a new one in clusters_directory(). Fails with
  // bad_request unless `name` is an RFC 1123 subdomain of at most 40 characters.
  static Result<LocalCluster> named(const std::string& name);
  // Opens the cluster in an existing directory. Used by its supervisor.
  static LocalCluster at(const std::string& directory);
  // Returns the caller's clusters and, under sudo, those of the invoking user, by name.
  static std::vector<LocalCluster> all();
  // The one that the current context of `kubeconfig` refers to, if there is exactly one.
  static std::optional<LocalCluster> current(const api::Value& kubeconfig);

  const std::string& name() const noexcept { return name_; }
  const std::string& directory() const noexcept { return directory_; }
  std::string file(const std::string& name) const { return directory_ + "/" + name; }
  std::string kubeconfig() const { return file("node-1/kubeconfig"); }
  // The contents of kubeconfig(), with ClusterConventions::kubeconfig_host; not_found before the
  // server's first start.
  Result<api::Value> read_kubeconfig() const;
  // The preferred name of its kubeconfig entries: "skiff" for the cluster `default`.
  std::string context() const;

  bool exists() const;
  // not_found when there is no such cluster; invalid if its cluster.yaml is another program's.
  Result<LocalClusterSettings> settings() const;
  Result<void> save(const LocalClusterSettings& settings) const;  // makes the directory

  // Returns the supervisor's pid, or 0 if none is running. Safe against pid reuse, because the
  // kernel releases the lock when the process exits.
  pid_t supervisor() const;
  // Takes the supervisor's lock until the process exits. Fails with conflict if it is held.
  Result<void> acquire_lock() const;
  bool paused() const;
  // Fails with unavailable and a remedy if the cluster is stopped or paused.
  Result<void> require_running() const;
  std::vector<ForwardedAddress> forwarded_addresses() const;  // empty while it is stopped
  // If root acts on another user's cluster, permanently switches this process to that user, so that
  // the cluster keeps running, and its files remain accessible, without root.
  Result<void> become_owner() const;

 private:
  LocalCluster(std::string name, std::string directory)
      : name_(std::move(name)), directory_(std::move(directory)) {}
  std::string name_;
  std::string directory_;
};

// Returns this user's clusters directory, which $SKIFF_CLUSTERS overrides.
std::string clusters_directory();

// Returns `pid` followed by its descendants, as host PIDs.
std::vector<pid_t> process_tree(pid_t pid);

// Returns `supervisor`, followed by the process_tree() of its namespace init. The supervisor's
// other children are programs of the host, which may hold locks that others wait for.
std::vector<pid_t> cluster_processes(pid_t supervisor);
inline constexpr const char* kNamespaceInitName = "skiff-hub";

// Returns 0 if the process does not exist or has no parent.
pid_t parent_process(pid_t pid);

// Where nodes see the host's files that server flags name.
inline constexpr const char* kHostRoot = "/host";

// The path at which nodes see the host's `path`.
std::string path_on_node(const std::string& path);

}  // namespace skiff::localcluster
