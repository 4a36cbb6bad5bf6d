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

ScanCounter::ScanCounter(const Env& env, std::string controller) {
  if (env.metrics == nullptr) return;
  examined_ =
      &env.metrics->counter("skiff_controller_examined_objects_total",
                            "Number of pods, nodes and endpoints that a controller examined.",
                            {"controller"}, {std::move(controller)});
}

bool ScanCounter::examine(std::size_t objects) {
  if (examined_ != nullptr) examined_->add(static_cast<double>(objects));
  return work_.add(objects);
}

// A pod is removed from the lists only after set() has returned, so an exception loses no change.
Task<void> PodTally::catch_up(ScanCounter* scan_counter) {
  while (!initial_.empty()) {
    set(initial_.back()->name(), initial_.back());
    initial_.pop_back();
    if (scan_counter->examine()) co_await yield();
  }
  initial_.shrink_to_fit();
  while (!changed_.empty()) {
    set(changed_.begin()->first, changed_.begin()->second);
    changed_.erase(changed_.begin());
    if (scan_counter->examine() && !changed_.empty()) co_await yield();
  }
}

}  // namespace skiff::controllers
