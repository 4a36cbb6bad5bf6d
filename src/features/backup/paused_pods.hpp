// Finds and pauses the pods of a node by its files and cgroups, so the server need not run. See
// docs/decisions/0132-volumes-in-snapshots.md. All functions but the task block.
//
// Whoever pauses pods locks DATA_DIR/kubelet/pause.lock, and lists them there until they are
// resumed. So a list in an unlocked file is that of a process that has died.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::backup {

using Uids = std::set<std::string>;

// The PersistentVolumes that the kubelet has given to each pod, by the pod's UID.
std::map<std::string, Uids> volumes_by_pod(const std::string& data_dir);
Uids pods_using(const std::string& data_dir, const Uids& volumes);

// Whether one of the pods has a process, or a mount that its next container would use.
bool is_any_active(const std::string& data_dir, const Uids& pods);

// Freezes pods until its destruction. If this process dies or stalls first, a child resumes them.
class PausedPods {
 public:
  // Waits for the end of any other pause. Pods without a cgroup stay as they are, and so do those
  // that are frozen already.
  static Result<std::unique_ptr<PausedPods>> pause(const std::string& data_dir, const Uids& pods);
  ~PausedPods();
  PausedPods(const PausedPods&) = delete;
  PausedPods& operator=(const PausedPods&) = delete;

  // Call it often. Fails if the pods were resumed, because it was not called for 30 seconds.
  Result<void> report_progress();
  Duration elapsed() const;  // zero if no pod was frozen

 private:
  explicit PausedPods(std::string data_dir) : data_dir_(std::move(data_dir)) {}
  Result<void> start_guard();

  std::string data_dir_;
  UniqueFd lock_;
  pid_t guard_ = 0;
  UniqueFd guard_socket_;  // its standard input and output
  TimePoint next_report_;
  std::optional<TimePoint> since_;
};

// The command that runs that child, with the data directory as its argument.
inline constexpr const char* kResumeCommand = "resume-pods";

// Resumes pods whose snapshot has died together with its child. Runs until cancelled.
Task<void> resume_abandoned_pods(Env env, std::string data_dir);

}  // namespace skiff::backup
