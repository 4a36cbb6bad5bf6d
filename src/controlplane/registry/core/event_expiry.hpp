// Deletes Events after Options::event_ttl. Each write records a deadline, and one timer, set to the
// earliest, removes Events that were not updated since. Idle when there are no Events.
#pragma once

#include <deque>
#include <queue>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::registry {

class EventExpiry {
 public:
  explicit EventExpiry(Env env) : env_(env), changed_(env.executor) {}

  void schedule(const store::Item& item, Duration lifetime);
  // Runs until cancelled. `store` outlives the task.
  Task<void> run(store::Store* store);

 private:
  struct Entry {
    TimePoint deadline;
    std::string key;
    store::Revision modified;
    bool operator>(const Entry& other) const {
      return std::tie(deadline, modified) > std::tie(other.deadline, other.modified);
    }
  };
  std::vector<store::Op> take_expired(store::Store& store);

  Env env_;
  Signal changed_;
  // As many as there were Event writes in one lifetime. After a restart, they are added in the
  // order of their keys.
  std::priority_queue<Entry, std::deque<Entry>, std::greater<>> entries_;
};

}  // namespace skiff::registry
