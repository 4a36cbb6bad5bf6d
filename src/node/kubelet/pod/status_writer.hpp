// Writes pod statuses, batching the changes of one event loop iteration.
#pragma once

#include <map>
#include <set>
#include <string>

#include "pod/status.hpp"
#include "skiff/api/client/client.hpp"

namespace skiff::kubelet {

class StatusWriter {
 public:
  StatusWriter(Env env, client::Client& client)
      : env_(env), client_(client), changed_(env.executor) {}

  // Queues the status in place of any earlier one, unless `pod` already shows it.
  void set(PodPtr pod, StatusPatch status);
  // Writes the last status of a deleted pod and removes the pod from the API, in one batch.
  Task<Result<void>> finish(PodPtr pod, std::optional<StatusPatch> status);
  void forget(const std::string& uid);
  // Like forget(), but a queued status is still written.
  void forget_written(const std::string& uid) { last_.erase(uid); }

  // Statuses of static pods, which do not exist in the API, are passed to `callback` instead.
  using StaticCallback = std::function<void(corev1::Pod pod, StatusPatch status)>;
  void on_static_pod(StaticCallback callback) { static_callback_ = std::move(callback); }

  // Runs until cancelled.
  Task<void> run();

 private:
  struct Pending {
    PodPtr pod;
    StatusPatch status;
  };
  // The last status written, and the revision of the resulting pod.
  struct Written {
    StatusPatch status;
    std::int64_t revision = 0;
    std::int64_t seen = 0;  // the highest revision of the cached pod
    // A hash of what the API server has stored, if it dropped or changed a part of `status`.
    std::optional<std::size_t> stored_instead;
  };
  bool is_no_op(const PodPtr& pod, const StatusPatch& status) const;
  static client::Write patch(corev1::Pod pod, StatusPatch status);
  // Waits for statuses to write, and removes them from `pending_`.
  Task<std::map<std::string, Pending>> take_batch();
  Task<void> wait_for_new_pod();  // until `pending_` has one that is not in `failed_`

  Env env_;
  client::Client& client_;
  std::map<std::string, Pending> pending_;                   // by uid
  std::map<std::string, Written> last_;                      // by uid
  const std::map<std::string, Pending>* writing_ = nullptr;  // the batch in progress
  // The UIDs of pods whose write has failed. Only these wait until `retry_at_`, because the cause
  // may be the pod, such as its size.
  std::set<std::string> failed_;
  TimePoint retry_at_{};
  Signal changed_;
  StaticCallback static_callback_;
};

// Returns true if `actual` contains everything in `desired`, where null means absent.
bool covers(const Value& actual, const Value& desired);

}  // namespace skiff::kubelet
