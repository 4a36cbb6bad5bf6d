// The Node authorizer limits a node to its own Node, its pods and the objects they use, so that a
// stolen node certificate grants nothing more.
//
// The system:node role determines the resources, and this the objects. Source: "Using Node
// Authorization" and the NodeRestriction admission plugin in the Kubernetes documentation; KEP-4601
// for reading pods.
#pragma once

#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "skiff/controlplane/apiserver/extensions.hpp"
#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/storage/store/watches.hpp"

namespace skiff::apiserver {

// The label that names the node whose disk holds a local-path volume.
inline constexpr std::string_view kVolumeNodeLabel = "skiff.io/node";

class AccessChecks;
struct Attributes;

class NodeAuthorizer {
 public:
  NodeAuthorizer(store::Store& store, std::vector<NodeReadRule> read_rules)
      : store_(store), read_rules_(std::move(read_rules)) {}

  // Returns the node name if `user` is a node, else "".
  static std::string node_of(const registry::User& user);

  // Returns true if the requested object is related to `node`. The role must already allow `a`.
  bool is_related(const std::string& node, const Attributes& a);

  // Checks the fields of a node's write that are dropped before check_write() sees it.
  static Result<void> check_dropped_fields(const registry::AdmissionRequest& request);
  // Checks that `node` may make this change. `is_server_node` means that it is this server's own
  // node, which may label itself as such.
  static Result<void> check_write(store::Store& store, AccessChecks& checks,
                                  const std::string& node,
                                  const registry::AdmissionRequest& request, bool is_server_node);

 private:
  // The pods of one node and the objects they use ("secrets/NAMESPACE/NAME"). Built on first use,
  // then updated from the store's changes.
  struct NodeReferences {
    store::Mirror pods;
    using Counts = std::unordered_map<std::string, std::size_t>;
    Counts count;
    std::unordered_map<std::string, std::vector<Counts::value_type*>> by_pod;  // by the pod's key
  };
  // The Secrets that PersistentVolumes name for their storage drivers, as "NAMESPACE/NAME".
  struct VolumeSecrets {
    store::Mirror volumes;
    struct Volume {
      api::NamespacedName claim;
      std::set<std::string> secrets;
    };
    std::unordered_map<std::string, Volume> by_volume;  // by the volume's key
    // For each Secret, the claims that its volumes name.
    std::unordered_map<std::string, std::multiset<api::NamespacedName>> claims;
  };
  NodeReferences& refresh(const std::string& node);
  static void apply(NodeReferences& uses, const store::Item& pod, bool erased);
  VolumeSecrets& refresh_volumes();
  static void apply(VolumeSecrets& index, const store::Item& volume, bool erased);
  bool uses(const std::string& node, std::string_view resource, const std::string& ns,
            const std::string& name);
  bool may_access_pod(const std::string& node, const Attributes& a) const;
  bool has_network_policies() const;
  bool may_access_volume(const std::string& node, const Attributes& a);
  bool is_related_in_core_group(const std::string& node, const Attributes& a);
  // Whether a volume of this node's pods names the Secret, for its storage driver.
  bool is_volume_secret(const std::string& node, const std::string& ns, const std::string& name);

  store::Store& store_;
  std::vector<NodeReadRule> read_rules_;
  std::unordered_map<std::string, NodeReferences> nodes_;
  std::size_t nodes_kept_ = 0;                   // when those of deleted Nodes were last removed
  std::optional<VolumeSecrets> volume_secrets_;  // built on first use
};

// The PersistentVolume that is bound to the claim, or null. Both must name each other, because a
// claim's author can name any volume.
api::ObjectPtr bound_volume(const store::Store& store, const std::string& ns,
                            const std::string& claim);

}  // namespace skiff::apiserver
