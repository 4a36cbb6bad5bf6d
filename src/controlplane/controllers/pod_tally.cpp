#include "pod_tally.hpp"

#include "skiff/lib/base/supervisor.hpp"

namespace skiff::controllers {

bool sees_all_changes(const Env& env) {
  const Supervisor* supervisor = Supervisor::of(env);
  const auto hides_changes = [](const Subject& subject) {
    return subject.operation == "watch event" || subject.operation == "indexing";
  };
  return supervisor == nullptr || std::ranges::none_of(supervisor->quarantined(), hides_changes);
}

metrics::Counter& examined_objects(const Env& env, std::string controller) {
  return env.metrics->counter("skiff_controller_examined_objects_total",
                              "Number of pods, nodes and endpoints that a controller examined.",
                              {"controller"}, {std::move(controller)});
}

// A pod is removed from the lists only after set() has returned, so an exception loses no change.
void PodTally::catch_up(metrics::Counter& examined) {
  examined.add(initial_.size() + changed_.size());
  for (; !initial_.empty(); initial_.pop_back()) set(initial_.back()->name(), initial_.back());
  initial_.shrink_to_fit();
  for (auto at = changed_.begin(); at != changed_.end(); at = changed_.erase(at))
    set(at->first, at->second);
}

}  // namespace skiff::controllers
