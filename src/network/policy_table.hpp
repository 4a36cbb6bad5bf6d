// Translates NetworkPolicies into incremental nftables changes. No I/O; use only on the event loop.
//
// The maps `egress` and `ingress` map a local pod's address to a chain. A pod that no policy
// selects is in neither. Pods selected by the same policies share a chain, in which each rule
// returns for allowed traffic and the last one drops.
//
// Rules refer to pods by group: the set `peers` holds (group, address) for every pod in the cluster
// that a policy's selector matches, so pod changes only update set elements. Likewise, `named`
// holds (name, address, protocol, port) for named ports.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "policy_model.hpp"
#include "skiff/linux/ip_header.hpp"
#include "skiff/linux/nft_state.hpp"

namespace skiff::network {

// Replaces a family's table with one that has no policies.
void write_policy_skeleton(nft::Batch& batch, const nft::IpHeader& ip);

// Covers one IP family. Pod addresses and IP blocks of the other family are ignored.
class PolicyTable {
 public:
  explicit PolicyTable(bool v6 = false) : ip_(nft::ip_header(v6)) {}

  const nft::IpHeader& ip() const noexcept { return ip_; }
  // Null: it is gone.
  void set_policy(const api::NamespacedName& key, const api::Value* document);
  void set_namespace(const std::string& name, const api::Value* labels);
  // `local`: it runs on this node.
  void set_pod(const api::NamespacedName& key, std::optional<PolicyPod> pod, bool local);

  nft::Changes take_changes();
  nft::Changes take_everything();
  std::size_t policies() const noexcept { return policies_.size(); }
  // Whether some policy is about pods with these labels.
  bool selects(const std::string& ns, const api::Value& labels) const;

 private:
  struct Entry {
    PolicyPod pod;
    bool local = false;
  };
  template <class T>
  struct Used {
    T what;
    std::uint32_t id = 0;
    std::size_t uses = 0;
  };
  enum class Direction : std::uint8_t { in, out };

  void use(const Policy& policy, bool on);
  void use_group(const PolicyPods& pods, bool on);
  void use_name(const std::string& name, bool on);
  void touch_pods(const std::string& ns);  // "": of all namespaces
  void settle();
  void update_pod(const api::NamespacedName& key);
  void close(const api::NamespacedName& key, const PolicyPod& pod, Direction direction,
             nft::Items& items);
  std::vector<nft::Rule> rules(const std::vector<const Policy*>& policies,
                               Direction direction) const;
  void add_rules(const PolicyRule& rule, Direction direction, std::vector<nft::Rule>& out) const;
  bool in_group(const PolicyPods& group, const std::string& ns, const PolicyPod& pod) const;

  nft::IpHeader ip_;
  std::map<api::NamespacedName, Policy> policies_;
  std::map<std::string, api::Value> namespaces_;  // labels
  std::map<api::NamespacedName, Entry> pods_;
  std::map<std::string, Used<PolicyPods>> groups_;  // by to_string()
  std::map<std::string, Used<std::string>> names_;
  std::map<std::string, nft::RulesPtr> chains_;  // made since the last change of a policy
  std::set<api::NamespacedName> dirty_;
  std::uint32_t next_id_ = 1;
  nft::Ledger ledger_;
};

}  // namespace skiff::network
