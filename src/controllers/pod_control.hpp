// Creates and deletes a workload's pods in batches and records Events on it (upstream: PodControl).
#pragma once

#include <vector>

#include "controller.hpp"

namespace skiff::controllers {

inline constexpr std::ptrdiff_t kWritesPerBatch = 50;

// Like Client::batch(), in parts, because a batch occupies the event loop for its whole length.
Task<std::vector<Result<ObjectPtr>>> write_in_batches(client::Client* client,
                                                      std::vector<Write> writes);

class PodControl {
 public:
  PodControl(Context context, Informer& pods) : context_(context), pods_(&pods) {}

  // Returns the first error, ignoring those caused by a terminating namespace.
  Task<Result<void>> create(ObjectPtr owner, std::vector<Value> pods, Outcome* outcome) const;
  // Pods that are gone already count as deleted.
  Task<Result<void>> remove(ObjectPtr owner, std::vector<ObjectPtr> pods, Outcome* outcome) const;

 private:
  Context context_;
  Informer* pods_;
};

}  // namespace skiff::controllers
