// Tracks the nodes of one DaemonSet that need no action, so that a plan examines only the others.
#pragma once

#include <map>
#include <set>

#include "apps/daemon_set.hpp"
#include "owner_tally.hpp"

namespace skiff::controllers {

// Valid for one generation of the DaemonSet.
class DaemonTally final : public OwnerTally<appsv1::DaemonSet> {
 public:
  using FindNode = std::function<Ptr<corev1::Node>(const std::string& name)>;

  DaemonTally(Ptr<appsv1::DaemonSet> set, api::LabelSelector selector, std::vector<PodPtr> pods,
              std::set<std::string> nodes);

  void set(const std::string& name, const PodPtr& pod) override;
  // Must be called when NodeFit's verdict for a node changes, also by its creation or deletion.
  void node_changed(const std::string& node);

  bool has_revision(const std::string& hash) const { return revisions_.contains(hash); }

  // Sets the nodes, the pods and the omitted counts of a snapshot that has its other fields. Its
  // plan has the same status as that of a complete snapshot, and the same first kDaemonSetBurst
  // actions.
  void fill(DaemonSetSnapshot& snapshot, const FindNode& find_node, WallTime now);

 private:
  bool has_same_inputs(appsv1::DaemonSet set) const override {
    return set.generation() == owner().generation();
  }
  // Returns false if the node needs a plan. Otherwise adds it to updated_ or outdated_ if it has a
  // pod.
  bool try_skip(const std::string& name, const Ptr<corev1::Node>& node,
                const DaemonSetSnapshot& snapshot, WallTime now);

  NodeFit fit_;
  std::map<std::string, std::string> node_of_;
  std::map<std::string, std::map<std::string, PodPtr>> pods_on_;
  std::map<std::string, std::int64_t> revisions_;  // pods by the hash of their revision
  // Eligible nodes whose only pod is available. An ineligible node without pods is in no set.
  std::set<std::string> updated_;
  std::set<std::string> outdated_;
  std::set<std::string> to_examine_;
  // The inputs of the last fill().
  std::string hash_;
  std::set<std::string> duplicate_hashes_;
  WallTime last_fill_{};
};

}  // namespace skiff::controllers
