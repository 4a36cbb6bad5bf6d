// Totals over an object's pods that are updated from changes, so that the cost of a reconcile does
// not depend on the number of pods (docs/internals/controllers.md).
#pragma once

#include <map>
#include <string>
#include <vector>

#include "controller.hpp"
#include "objects.hpp"

namespace skiff::controllers {

// Measures a controller's work in the pods, nodes and endpoints that it examines.
metrics::Counter& examined_objects(const Env& env, std::string controller);

// False if informers skip the events or the index entries of a quarantined object. State that is
// updated from events must then be rebuilt for each reconcile. Objects are quarantined only when
// the process starts, and the answer must be kept, because their release does not repair that
// state.
bool sees_all_changes(const Env& env);

// The pods of one namespace, by name. The totals must depend only on the last set() for each name.
class PodTally {
 public:
  // `initial`: at least the cached pods that count. Every later change to a pod that counts, before
  // or afterwards, must be passed to record().
  explicit PodTally(std::vector<PodPtr> initial) : initial_(std::move(initial)) {}
  virtual ~PodTally() = default;

  // `pod` is null if the pod was deleted.
  void record(std::string name, PodPtr pod) {
    changed_.insert_or_assign(std::move(name), std::move(pod));
  }
  // Makes the totals reflect the cache.
  void catch_up(metrics::Counter& examined);

  // Replaces what the pod of this name contributes. `pod` is null if there is none.
  virtual void set(const std::string& name, const PodPtr& pod) = 0;

 private:
  std::vector<PodPtr> initial_;
  std::map<std::string, PodPtr> changed_;
};

// Adds `change` to a count, and keeps no entry for zero.
template <class Map>
void add_count(Map& counts, const typename Map::key_type& key, std::int64_t change) {
  const auto entry = counts.try_emplace(key).first;
  if ((entry->second += change) == 0) counts.erase(entry);
}

// Inserts `key` into a set, or erases it.
template <class Set, class Key>
void set_member(Set& set, const Key& key, bool member) {
  if (member) {
    set.insert(key);
  } else {
    set.erase(key);
  }
}

}  // namespace skiff::controllers
