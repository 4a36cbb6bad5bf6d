// The instances of a pod's containers: for each name the newest and the one before, which
// `kubectl logs --previous` and lastState show. Use on the node's strand.
//
// Instances that the runtime has no record of, as after a reboot, are restored from the pod's
// status and from a checkpoint in the pod's directory. So containers keep their restart counts and
// logs, and completed ones do not run again. The checkpoint covers static pods, and what happened
// while the API server was unreachable. It also has the pod's allocation, which 0.1.0 drops when it
// writes the file, so that none is outdated after a rollback.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "pod/managed_pod.hpp"

namespace skiff::kubelet {

class ContainerRecords {
 public:
  using Statuses = std::map<std::string, runtime::ContainerStatus>;  // by container name

  // What follows the exit of an instance. A later value overrides an earlier one.
  enum class Restart : std::uint8_t {
    by_policy,
    unhealthy,  // it restarts, and is reported like a container that has crashed
    replaced,   // it starts over, like a container that has not run yet
  };

  struct Allocation {
    Value json;            // null if there is none to save
    bool durable = false;  // it must survive a power failure
  };

  // The functions compute the contents of the checkpoint.
  ContainerRecords(ManagedPod& pod, std::function<StatusPatch()> pod_status,
                   std::function<Allocation()> allocation)
      : pod_(pod),
        ctx_(pod.context()),
        pod_status_(std::move(pod_status)),
        allocation_(std::move(allocation)) {}

  // These return copies of the runtime's current state.
  std::optional<runtime::ContainerStatus> newest(const std::string& name) const {
    return instance(name, 0);
  }
  std::optional<runtime::ContainerStatus> previous(const std::string& name) const {
    return instance(name, 1);
  }
  Statuses all_newest() const;
  Statuses running() const;
  bool any_running() const;
  std::vector<std::string> names() const;
  // Sets the containers of `observed`, except for their health. It omits those that must start
  // over: replaced ones, and those that run again in the current sandbox, `sandbox_id`.
  void observe(const std::string& sandbox_id, Observed& observed) const;
  // Sets the previous instances, restart counts and termination messages, given `input.observed`.
  void add_history(StatusInput& input) const;

  int next_attempt(const std::string& name) const;
  // Records a new instance, or one that an earlier kubelet left.
  void add(const std::string& name, std::string id, int attempt);
  // Makes the container run again, however its newest instance ends. Call this and save() before
  // stopping it: the next kubelet would take an exit code of 0 for completion.
  void mark(const std::string& name, Restart restart);
  bool is_marked(const std::string& name) const;
  // The ID of the image that an image volume was last mounted from; "" if it never was.
  std::string volume_image(const std::string& volume) const;
  void set_volume_image(const std::string& volume, const std::string& id);
  // Removes all but the two newest instances, with their files.
  Task<void> prune(std::string name);
  // The IDs of the instances that have exited, and whose termination message has not been read.
  std::vector<std::string> unread_exits() const;
  // Reads those messages. Calls may overlap.
  Task<void> read_termination_messages();

  // Adds the instances that only the status or the checkpoint knows. Returns the saved
  // allocation, or null.
  Task<Value> restore();
  // Writes the checkpoint if an instance was created, was marked or has exited since the last time,
  // or if the allocation has changed.
  Task<void> save();
  void save_again() { saved_states_ = "lost"; }  // at the next save()

 private:
  struct Instance {
    std::string id;
    int attempt = 0;
    Restart restart = Restart::by_policy;
  };

  std::optional<runtime::ContainerStatus> status_of(const std::string& id) const;
  // `age` is 0 for the newest instance.
  std::optional<runtime::ContainerStatus> instance(const std::string& name, std::size_t age) const;
  std::string pod_directory() const { return ctx_.volumes.pod_directory(pod_->uid()); }

  ManagedPod& pod_;
  const Context& ctx_;
  std::function<StatusPatch()> pod_status_;
  std::function<Allocation()> allocation_;
  std::map<std::string, std::vector<Instance>> instances_;    // by name; oldest first, not empty
  std::map<std::string, runtime::ContainerStatus> restored_;  // by ID; unknown to the runtime
  std::map<std::string, std::string> termination_messages_;   // by ID
  Value volume_images_;                                       // IDs by volume name, or null
  std::string saved_states_;                                  // identifies what save() wrote last
};

}  // namespace skiff::kubelet
