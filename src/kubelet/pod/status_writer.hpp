// Writes pod statuses, batching the changes of one event loop iteration.
#pragma once

#include <map>
#include <string>

#include "pod/pod.hpp"
#include "skiff/client/client.hpp"

namespace skiff::kubelet {

class StatusWriter {
 public:
  StatusWriter(Env env, client::Client& client);

  // The newest status of a pod; nothing is written when `pod` (its newest known state) shows it
  // already.
  void set(ObjectPtr pod, Value status);
  // The last status of a pod that is deleted, together with its removal from the API: one write.
  Task<Result<void>> finish(ObjectPtr pod, std::optional<Value> status);
  void forget(const std::string& uid);

  // Statuses of static pods, which do not exist in the API, are passed to `callback` instead.
  using StaticCallback = std::function<void(const api::Object& pod, Value status)>;
  void on_static_pod(StaticCallback callback) { static_callback_ = std::move(callback); }

  // Runs until cancelled.
  Task<void> run();

 private:
  struct Pending {
    ObjectPtr pod;
    Value status;
  };
  // The last status written, and the resulting pod.
  struct Written {
    Value status;
    std::int64_t revision = 0;
    bool kept = true;  // the API shows all of it
  };
  bool is_known(const api::Object& pod, const Value& status) const;
  static client::Write patch(const api::Object& pod, Value status);

  Env env_;
  client::Client& client_;
  std::map<std::string, Pending> pending_;                   // by uid
  std::map<std::string, Written> last_;                      // by uid
  const std::map<std::string, Pending>* writing_ = nullptr;  // the batch in progress
  Signal changed_;
  StaticCallback static_callback_;
};

// Returns true if `shown` contains everything in `wanted`, where null means absent.
bool covers(const Value& shown, const Value& wanted);

}  // namespace skiff::kubelet
