// Compiles NetworkPolicies into incremental nftables changes. Use only on the node's strand.
//
// Two maps lead from the address of a pod of this node to a chain: `egress` for what it sends,
// `ingress` for what it is sent. A pod that no policy selects is in neither. Pods that the same
// policies select share a chain: a jump to the chain of each policy, which accepts what the policy
// allows, and a drop at the end.
//
// The selectors of one rule form a group: the set `peers` holds (group, address) for every pod of
// the cluster that one of them matches, so pod changes only change elements. `named` likewise holds
// (group, address, protocol, port) for a rule's named ports. Lists of ipBlocks and of port numbers
// are interval sets. A rule therefore needs a bounded number of nftables rules of bounded size.
//
// A policy that is too large, fails to compile or is quarantined fails closed: it isolates its pods
// and allows nothing. Likewise, all traffic of a pod whose rules cannot be computed is dropped.
//
// Namespaces share the memory for the rules of local pods. What does not fit allows nothing either.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "policy_model.hpp"
#include "skiff/lib/base/shares.hpp"
#include "skiff/lib/linux/ip_header.hpp"
#include "skiff/lib/linux/nft_state.hpp"

namespace skiff::network {

inline constexpr std::string_view kPolicyResource = "networking.k8s.io/v1/networkpolicies";

// Replaces a family's table with one that has no policies.
void write_base_rules(nft::Batch& batch, const nft::IpHeader& ip);

// Covers one IP family. Pod addresses and IP blocks of the other family are ignored. Do not move a
// table that has pods.
class PolicyTable {
 public:
  explicit PolicyTable(bool v6 = false) : ip_(nft::ip_header(v6)) {}

  const nft::IpHeader& ip() const noexcept { return ip_; }
  // Makes an egress rule whose IP block covers `pods` also allow `dns`, the address of cluster DNS,
  // which other clusters run in pods. Call before the first policy.
  void set_cluster_dns(const IpAddress& dns, const Prefix& pods) { dns_.emplace(dns, pods); }
  // Sets the estimated bytes, in this process and the kernel, that the rules of local pods may
  // take. It applies to the pods that are recomputed from now on.
  void set_capacity(std::size_t bytes) { account_->set_capacity(bytes); }
  // A document that is not set, or null labels, mean that the object was deleted.
  void set_policy(const api::NamespacedName& key, api::networkingv1::NetworkPolicy document);
  void set_namespace(const std::string& name, const api::Value* labels);
  // `local`: it runs on this node. A "/SUFFIX" in the key separates pods that have one name.
  void set_pod(const api::NamespacedName& key, std::optional<PolicyPod> pod, bool local);

  // Recomputes the rules of changed pods for a few milliseconds, and returns how many pods are
  // left. The next two functions recompute those at once.
  std::size_t recompute_some();
  nft::Changes take_changes();
  nft::Changes take_everything();
  // Call when the kernel has refused the whole table. Disables the allow rules of the largest
  // policies until one of them changes. If no large policy is left, size was not the cause: enables
  // all of them again and returns false.
  bool disable_largest();
  std::size_t policies() const noexcept { return policies_.size(); }
  // Whether any policy selects pods with these labels.
  bool selects(const std::string& ns, const api::Value& labels) const;
  // Whether this local pod is known to be selected by none. Call after taking the changes.
  bool is_unselected(const api::NamespacedName& key) const {
    return pods_.contains(key) && pods_.at(key).unselected;
  }

 private:
  // The memory for applying one policy to one pod, in one direction.
  struct Use {
    std::shared_ptr<Shares::Lease> rules;  // shared by all pods of the policy
    Shares::Lease jump;
  };
  struct Entry {
    PolicyPod pod;
    bool local = false;
    bool unselected = false;
    std::vector<Use> uses;
  };
  template <class T>
  struct Referenced {
    T value;
    std::uint32_t id = 0;
    std::map<std::string, std::size_t> references;  // by namespace
  };
  enum class Direction : std::uint8_t { in, out };

  struct CompiledPolicy {
    Policy policy;
    nft::Items in, out;     // one chain and its sets; empty if nothing is allowed
    std::size_t bytes = 0;  // approximate size in a batch
    bool disabled = false;
    std::string uid;
    std::weak_ptr<Shares::Lease> lease;  // while a pod uses the rules
  };

  void count_references(const Policy& policy, bool add);
  void count_group_reference(const std::vector<PolicyPods>& selectors, const std::string& ns,
                             bool add);
  void count_named_ports_reference(std::set<std::string> names, const std::string& ns, bool add);
  void enable_all();
  void mark_pods_dirty(const std::string& ns);  // "": of all namespaces
  // Only those for which `is_affected` is true, unless many comparisons have been made already.
  template <class Predicate>
  void mark_affected_pods_dirty(const std::string& ns, const Predicate& is_affected);
  void recompute_all();
  void update_pod(const api::NamespacedName& key);
  void add_memberships(const api::NamespacedName& key, const PolicyPod& pod, nft::Items& items);
  void isolate_pod(const api::NamespacedName& key, Entry& entry, Direction direction,
                   nft::Items& items);
  // Adds a Use to `entry`, which may displace those of other namespaces. False if there is no room.
  bool charge(const api::NamespacedName& key, CompiledPolicy& compiled, Entry& entry);
  bool can_charge(const std::string& ns, std::size_t bytes) const;
  void retry_refused();
  // False if the policy exceeds a limit.
  bool compile(const api::NamespacedName& key, Direction direction, CompiledPolicy& compiled) const;
  std::vector<nft::Rule> match_peers(const PolicyRule& rule, Direction direction,
                                     const std::string& ns, nft::IntervalSets& sets) const;
  std::vector<nft::Rule> match_ports(const PolicyRule& rule, const nft::Rule& peer,
                                     const std::string& ns, nft::IntervalSets& sets) const;
  bool in_group(const PolicyPods& group, const std::string& ns, const PolicyPod& pod) const;

  nft::IpHeader ip_;
  std::optional<std::pair<IpAddress, Prefix>> dns_;
  std::map<api::NamespacedName, CompiledPolicy> policies_;
  std::map<std::string, api::Value> namespaces_;  // labels
  std::map<api::NamespacedName, Entry> pods_;
  std::map<std::string, Referenced<std::vector<PolicyPods>>> groups_;        // by group_key()
  std::map<std::set<std::string>, Referenced<std::monostate>> named_ports_;  // by named_ports()
  std::map<std::string, nft::RulesPtr> chains_;  // while in use, until a policy changes
  std::set<api::NamespacedName> dirty_;
  std::set<std::string> dirty_namespaces_;  // whose pods are dirty too; "" for all
  std::set<std::string> overflowing_;       // namespaces logged since the last change of a policy
  std::unique_ptr<Shares> account_ =
      std::make_unique<Shares>(SIZE_MAX / 2, Shares::WhenLargest::refuse, "network_policy_bytes");
  // The least that each namespace was refused; empty while its pods are recomputed to try again.
  std::map<std::string, std::optional<std::size_t>> refused_;
  // So that a recomputation ends: meanwhile, a namespace that was displaced takes only free memory,
  // and each tries again at most once.
  std::set<std::string> displaced_, retried_;
  std::uint32_t next_id_ = 1;
  std::size_t comparisons_ = 0;  // since recompute_some() was last entered or left
  nft::RulesetState ruleset_;
};

}  // namespace skiff::network
