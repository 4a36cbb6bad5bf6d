// Safety invariants, which must hold at every moment. Follows every change in the store.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "skiff/api/object.hpp"
#include "skiff/lib/base/fnv.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::sim {

class Monitor {
 public:
  // With `trace`, every change and every note is printed.
  Monitor(Clock& clock, bool trace) : clock_(clock), trace_(trace) {}
  void follow(store::Store& store);
  // Processes the changes since the last call.
  void poll();

  bool traces() const noexcept { return trace_; }
  void note(const std::string& text);
  void violation(std::string text);
  const std::vector<std::string>& violations() const noexcept { return violations_; }

  void container_started(const std::string& pod_uid, const std::string& container);
  void container_succeeded(const std::string& pod_uid, const std::string& container);
  // After a reboot, a node knows only what the API says about the containers that have run.
  void node_rebooted(const std::string& node);
  bool is_deleted(const std::string& pod_uid) const;

  bool was_orphaned(const std::string& workload) const { return orphaned_.contains(workload); }

  // Whether the node was not ready when this VolumeAttachment was deleted.
  bool may_force_detach(const std::string& uid) const { return detaches_.at(uid); }

  // Leases, Events and the expiry of certificate requests do not count as writes.
  TimePoint last_write_time() const noexcept { return last_write_time_; }
  const std::string& last_write() const noexcept { return last_write_; }
  std::int64_t writes() const noexcept { return writes_; }
  std::uint64_t hash() const noexcept { return hash_; }

 private:
  struct PodHistory {
    std::string name;
    std::string node;
    std::string restart_policy;
    std::string phase;
    bool deleted = false;
    std::set<std::string> must_not_start;  // containers
  };
  void pod_changed(const api::Object& pod, bool removed);
  void job_changed(const api::Object& job);

  Clock& clock_;
  bool trace_;
  std::unique_ptr<store::Watch> watch_;
  std::map<std::string, PodHistory> pods_;   // by UID
  std::map<std::string, std::string> jobs_;  // the final condition, by UID
  std::set<std::string> orphaned_;           // workloads deleted without their dependents
  std::map<std::string, bool> ready_;        // by node
  std::map<std::string, bool> detaches_;     // may_force_detach()
  std::vector<std::string> violations_;
  TimePoint last_write_time_{};
  std::string last_write_;
  std::int64_t writes_ = 0;
  std::uint64_t hash_ = kFnv64OffsetBasis;
};

}  // namespace skiff::sim
