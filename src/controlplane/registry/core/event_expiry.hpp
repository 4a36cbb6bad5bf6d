// Deletes Events after Options::event_ttl. Each write records a deadline, and one timer, set to the
// earliest, removes Events that were not updated since. Idle when there are no Events.
//
// No quota counts Events. When they exceed their part of the memory, or memory is low, the
// namespaces with the most lose their oldest.
#pragma once

#include <deque>
#include <queue>
#include <string>

#include "skiff/lib/base/accounts.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/storage/store/store.hpp"

namespace skiff::registry {

class EventExpiry {
 public:
  explicit EventExpiry(Env env) : env_(env), changed_(env.executor) {}

  void schedule(const store::Item& item, Duration lifetime);
  // Call when a write is refused for lack of memory.
  void report_low_memory();
  // Runs until cancelled. `store` outlives the task. `explain` tells a namespace of its loss.
  using Explain = std::function<Task<void>(std::string ns)>;
  Task<void> run(store::Store* store, Explain explain);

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
  bool is_check_due() const;
  Task<void> wait_check_due();
  Task<void> check_size(store::Store* store, const Explain* explain);

  Env env_;
  Signal changed_;
  bool low_memory_ = false;
  std::size_t unchecked_bytes_ = 0;           // written since the last check_size()
  AccountedResource account_{"event_bytes"};  // as of then
  TimePoint next_drop_{};
  // As many as there were Event writes in one lifetime. After a restart, they are added in the
  // order of their keys.
  std::priority_queue<Entry, std::deque<Entry>, std::greater<>> entries_;
};

}  // namespace skiff::registry
