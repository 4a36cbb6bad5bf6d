// Creates and deletes a workload's pods in batches and records Events on it (upstream: PodControl).
#pragma once

#include <functional>
#include <vector>

#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {

// `owner` must stay valid until the task that a method returns has finished.
class PodControl {
 public:
  explicit PodControl(Context context)
      : context_(context), pods_(&context.informers->get(resources::kPods)) {}

  // Creates `count` pods with a SlowStart, and stops after a batch with an error, because a quota
  // or policy would refuse the rest too. Returns that error, unless the namespace is terminating.
  Task<Result<void>> create(api::ObjectView owner, std::size_t count,
                            std::function<Document<corev1::Pod>(std::size_t i)> build,
                            Outcome* outcome) const;
  // Pods that are gone already count as deleted.
  Task<Result<void>> remove(api::ObjectView owner, std::vector<PodPtr> pods,
                            Outcome* outcome) const;

 private:
  Context context_;
  Informer* pods_;
};

}  // namespace skiff::controllers
