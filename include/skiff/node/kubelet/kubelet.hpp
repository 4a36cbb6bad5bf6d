// The kubelet: runs the pods bound to this node and reports pod and node status.
//
// Each pod has a worker coroutine with a latest-wins slot for its spec. The worker reads the
// runtime's state, plans (a pure function), acts, and sleeps until something changes. Status
// updates from one event loop iteration are sent as one batch. Containers outlive the kubelet,
// which adopts them after a restart.
//
// Semantics follow the pod lifecycle and node documentation of Kubernetes v1.36, KEP-753 (sidecars)
// and KEP-1205 (bound tokens).
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "skiff/api/client/informer.hpp"
#include "skiff/api/pod_security.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/tls.hpp"
#include "skiff/node/kubelet/shared_paths.hpp"
#include "skiff/node/network/pod_network.hpp"
#include "skiff/node/network/policies.hpp"
#include "skiff/node/runtime/images.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::http {
class Handler;
}

namespace skiff::kubelet {

// An image credential provider plugin (KEP-2133) from a CredentialProviderConfig.
struct CredentialProvider {
  std::string name;
  std::string program;                    // path of the executable
  std::string api_version;                // of the request and response
  std::vector<std::string> match_images;  // see runtime::image_matches
  std::vector<std::string> arguments;
  std::vector<std::string> environment;  // "NAME=VALUE"
  Duration default_cache_duration{};     // if a response has no cacheDuration
  // Audience of the pod's ServiceAccount token (KEP-4412); "" if the plugin needs none. The plugin
  // receives the listed ServiceAccount annotations, of which those mapped to true are required.
  std::string token_audience;
  bool requires_service_account = false;
  bool cached_by_token = false;
  std::map<std::string, bool> annotations;
};

// Reads a CredentialProviderConfig (kubelet.config.k8s.io/v1), or a directory of them, from `path`.
// `bin_dir` is the plugin directory. Blocks. Errors are user-facing.
Result<std::vector<CredentialProvider>> read_credential_providers(const std::string& path,
                                                                  const std::string& bin_dir);

// Quantities or percentages by signal, as in a KubeletConfiguration.
using EvictionThresholds = std::map<std::string, std::string>;

// When a pod has to show that it could pull an image that is on the node (KEP-2535).
enum class ImageVerification : std::uint8_t { never, unless_preloaded, unless_allowlisted, always };
inline constexpr std::string_view kImageVerificationNames[] = {
    "NeverVerify", "NeverVerifyPreloadedImages", "NeverVerifyAllowlistedImages", "AlwaysVerify"};

struct Options {
  std::string node_name;
  std::string node_ip;
  std::string second_node_ip;  // dual-stack: the other family's address, or ""
  std::vector<std::string> external_ips;
  std::string root_dir;  // DATA_DIR/kubelet: volumes and termination messages
  // An alias of `root_dir` for CSI drivers, whose manifests expect /var/lib/kubelet; "" for none.
  std::string root_alias;
  std::string storage_dir;                      // DATA_DIR/storage: volumes of the class local-path
  std::string default_storage_dir;              // for new volumes; "": storage_dir
  std::vector<std::string> class_storage_dirs;  // further ones that a StorageClass may choose
  // All of the above.
  std::set<std::string> storage_dirs() const;
  // How long the data of a deleted local-path volume is kept for `skiff undo`; zero: not at all.
  Duration deleted_volume_retention{};
  // The built-in runtime's images, and its containers' writable layers; "": on the disk of
  // root_dir.
  std::string image_dir, layer_dir;
  std::string memory_dir;   // on a tmpfs: volumes that may hold secrets; "": in root_dir
  std::string static_pods;  // static pod manifest directory; "": none
  // Manifests of static pods that have no file.
  std::vector<std::string> builtin_pods;
  std::string log_dir;          // containers' logs: NAMESPACE_NAME_UID/CONTAINER/ATTEMPT.log
  std::string node_log_dir;     // served at /logs/; "": disabled
  bool node_log_query = false;  // /logs/?query= also reads the systemd journal
  // One or two comma-separated cluster DNS addresses; "" gives pods the host's DNS settings.
  std::string cluster_dns;
  std::string cluster_domain = "cluster.local";
  std::string resolv_conf = "/etc/resolv.conf";  // the DNS settings that pods inherit
  // Applied before a pod sends any packet; must outlive the kubelet.
  network::PolicyController* policies = nullptr;
  std::string version;  // NodeInfo.kubeletVersion
  std::string default_registry;
  std::function<Task<void>()> wait_for_images;  // awaited before a pod looks for one; may be empty
  std::map<std::string, std::string> node_labels;
  std::map<std::string, std::string> node_annotations;  // "" removes one left by an earlier run
  std::vector<std::string> node_taints;  // "KEY=VALUE:EFFECT"; applied at first registration
  std::string provider_id;               // the same
  std::int64_t max_pods = 110;
  std::int64_t pod_pids_limit = -1;  // -1: none
  // Quantities for "cpu" and "memory" that the node reports instead of the machine's.
  std::map<std::string, std::string> capacity;
  SharedPaths shared_paths;
  bool seccomp_default = false;             // containers without a profile get RuntimeDefault
  std::vector<std::string> unsafe_sysctls;  // allowed names with dots, and prefixes that end in "*"
  // The Pod Security level that the node enforces itself. Above `privileged`, it does not trust the
  // API server to have validated pods, nor with access to the host's files.
  api::pod_security::Level pod_security = api::pod_security::Level::privileged;
  // Resources reserved for the system: "cpu", "memory", "ephemeral-storage" and "pid".
  std::map<std::string, std::string> reserved;
  std::int64_t log_max_bytes = 10 << 20;  // size at which a container log is rotated
  std::int64_t log_max_files = 5;
  // Image garbage collection: from image_gc_high percent disk usage, unused images are removed
  // until usage falls to image_gc_low. 100 disables it.
  std::int64_t image_gc_high = 85;
  std::int64_t image_gc_low = 80;
  EvictionThresholds eviction_hard = {{"memory.available", "100Mi"}, {"pid.available", "10%"},
                                      {"nodefs.available", "5%"},    {"nodefs.inodesFree", "5%"},
                                      {"imagefs.available", "5%"},   {"imagefs.inodesFree", "5%"}};
  // Soft eviction thresholds, which must be exceeded for the signal's `eviction_soft_grace`. Pods
  // then get `eviction_max_grace` to terminate.
  EvictionThresholds eviction_soft;
  std::map<std::string, Duration> eviction_soft_grace;
  Duration eviction_max_grace{};
  // Graceful node shutdown: the time that pods get to terminate, of which the last part is reserved
  // for critical pods. Zero: containers get a default time, and their pods resume after the boot.
  Duration shutdown_grace{};
  Duration shutdown_grace_critical{};
  // The control plane does not replace this node's pods, so a shutdown never terminates them.
  bool autonomous = false;
  // During an outage, the client answers from a cache. Such a list has the resourceVersion "0", and
  // may lack pods.
  bool has_offline_cache = false;
  // A container whose registry is unreachable restarts with the image that it ran last.
  bool reuse_last_image = false;
  // A container restarts with the image that it ran last even if its pull policy is Always.
  bool always_keep_last_image = false;
  // Other nodes and programs run on this machine, so the node's CPU and memory usage is that of its
  // own processes and pods.
  bool shares_host = false;
  // Other nodes use this node's imported images in place, so garbage collection leaves those alone.
  bool shares_imported_images = false;
  // The data directories of all nodes have one parent and the names of their nodes, so pods can use
  // another node's local-path volume if that is marked as shared.
  bool shares_storage = false;
  // The kubelet creates its Node again after a deletion. Otherwise, the deletion gives the name to
  // another machine.
  bool registers_after_deletion = false;
  // The cluster has no skiff servers, so the node has only the permissions of upstream's kubelet.
  // It then has no local-path volumes, and does not exchange image layers with other nodes.
  bool upstream_cluster = false;
  // The kubelet's HTTPS API. A certificate issued by `tls.client_ca_pem` has full access if its
  // organization is system:masters or its name is in `api_clients`. The API server authorizes all
  // other clients.
  std::string bind_address = "0.0.0.0";
  std::uint16_t port = 10250;
  http::TlsServerOptions tls;
  http::TlsIdentity client_identity;  // for fetching image layers from peers; empty disables that
  std::vector<std::string> api_clients = {"kube-apiserver-kubelet-client"};
  std::shared_ptr<http::Handler> zpages;  // serves /flagz and /statusz; may be null
  // Serves /test-pods; may be null.
  std::shared_ptr<http::Handler> test_pods;
  // Whether a test pod has this UID, so that its mirror pod is not stale. May be empty.
  std::function<bool(const std::string& uid)> is_test_pod;
  std::vector<CredentialProvider> credential_providers;
  ImageVerification image_verification = ImageVerification::unless_preloaded;
  std::vector<std::string> image_allowlist;  // names without a tag, and patterns that end in "/*"
};

// The default of Options::eviction_hard for a machine with `memory_bytes` of RAM. Upstream's memory
// threshold is lowered to a tenth of the RAM on small machines.
EvictionThresholds default_eviction_hard(std::int64_t memory_bytes);

// Applies a KubeletConfiguration (kubelet.config.k8s.io/v1beta1, YAML) to `options`. Returns the
// names of fields that are set but unsupported. Fails with bad_request on an invalid value.
Result<std::vector<std::string>> read_configuration(std::string_view text, Options& options);

// The node's CPUs (as shares), memory and process IDs minus those that are reserved. The last two
// are unlimited where none are.
runtime::Resources limits_of_all_pods(const Options& options);

class Kubelet {
 public:
  // If `network` is null, only hostNetwork pods run and others wait. If it is not ready, the
  // kubelet waits, and reports a long wait in the Node's status. Gets Services and Nodes from
  // `informers`, so construct before its start(). All references must outlive this object.
  Kubelet(Env env, client::Client& client, client::InformerFactory& informers,
          runtime::Runtime& runtime, runtime::ImageService& images, network::PodNetwork* network,
          Options options);
  ~Kubelet();

  // Opens the port, and spawns tasks in `group` that register the node and run its pods.
  // Fails with a message for the user (busy port).
  Task<Result<void>> start(TaskGroup& group);
  // Stops all containers for node shutdown; see Options::shutdown_grace. Call before stop().
  Task<void> kill_pods();
  // Closes the port and ends all workers; pods keep running. Call before the group is cancelled.
  Task<void> stop();

  // Writes one of checkpoint_files() again from memory, if it is still needed.
  void rewrite_checkpoint(std::string_view name);

  // Describes the disks besides that of root_dir that are nearly full or hung, or returns "".
  std::string disk_problems() const;
  // Names two machines that both run as this node, or returns "".
  std::string duplicate_machines() const;

  // For the API server of this process, which may make any request on the connection. See
  // http::Server::connect_in_process().
  Result<UniqueFd> connect_in_process();

  // Installs renewed certificates for new connections.
  Result<void> set_tls(http::TlsServerOptions tls, http::TlsIdentity client_identity);

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

// The UIDs of the pods from the API whose sandbox is running.
std::set<std::string> running_api_pods(runtime::Runtime& runtime);

}  // namespace skiff::kubelet
