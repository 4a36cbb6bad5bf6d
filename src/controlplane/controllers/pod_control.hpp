// Creates and deletes a workload's pods in batches and records Events on it (upstream: PodControl).
#pragma once

#include <vector>

#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {

// `owner` must stay valid until the task that a method returns has finished.
class PodControl {
 public:
  explicit PodControl(Context context)
      : context_(context), pods_(&context.informers->get(resources::kPods)) {}

  // Creates batches of 1, 2, 4 and so on (upstream's slow start), and stops after one with an
  // error, because a quota or policy would refuse the rest too. Returns that error, unless the
  // namespace is terminating.
  Task<Result<void>> create(api::ObjectView owner, std::vector<Document<corev1::Pod>> pods,
                            Outcome* outcome) const;
  // Pods that are gone already count as deleted.
  Task<Result<void>> remove(api::ObjectView owner, std::vector<PodPtr> pods,
                            Outcome* outcome) const;

 private:
  Context context_;
  Informer* pods_;
};

}  // namespace skiff::controllers
