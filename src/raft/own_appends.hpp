// Tracks the local store's pending appends. One append may span several Raft entries, which are
// applied together. The store publishes the records when its append() resumes; until then, no later
// entry may be applied and no new write accepted.
#pragma once

#include <functional>
#include <map>
#include <optional>

#include "skiff/raft/raft.hpp"
#include "waiter.hpp"

namespace skiff::raft {

class OwnAppends {
 public:
  struct Span {
    Index first = 0;
    Index last = 0;
  };

  // Held by who waits: so it is known, whatever happens to that coroutine, that it has gone on.
  class Ticket {
   public:
    Ticket(OwnAppends& appends, WaiterPtr waiter, Index last)
        : appends_(appends), waiter_(std::move(waiter)), last_(last) {}
    ~Ticket() { appends_.gone_on(*waiter_, last_); }
    Ticket(const Ticket&) = delete;
    Ticket& operator=(const Ticket&) = delete;
    Task<Result<void>> outcome() const { return wait_for(waiter_); }

   private:
    OwnAppends& appends_;
    WaiterPtr waiter_;
    Index last_;
  };

  // `changed` is called when something may be applied or decided that had to wait.
  OwnAppends(Executor executor, std::function<void()> changed)
      : executor_(executor), changed_(std::move(changed)), resumed_signal_(executor) {}

  // The newest revision that became an entry of this leadership; 0: none.
  store::Revision submitted() const { return submitted_; }
  void submit(store::Revision revision);
  void begin_leadership() { submitted_ = 0; }

  Ticket add(Span span, std::size_t bytes);
  std::size_t bytes() const { return bytes_; }  // not applied yet

  // Returns the pending append that contains entry `index`, if a task waits for it.
  std::optional<Span> waiting_for(Index index) const;
  // It is applied: whoever waits publishes it.
  void succeed(Span span);
  // Who waited was cancelled, and its last entry is applied like another server's.
  void applied_without(Index last);
  // Those that are not whole before `from`.
  void fail(Index from, const Error& why);

  // Some were told that they failed and have not gone on: what they wrote may still be made.
  bool failing() const { return failing_ != 0; }
  // Until everybody who was told of an end has gone on.
  Task<void> all_gone_on();

 private:
  struct Append {
    Index first = 0;
    std::size_t bytes = 0;
    bool abandoned = false;  // who waited was cancelled
    WaiterPtr waiter;
  };
  using Appends = std::map<Index, Append>;  // by last index
  Appends::iterator erase(Appends::iterator it);
  void gone_on(const Waiter& waiter, Index last);

  Executor executor_;
  std::function<void()> changed_;
  Appends appends_;
  std::size_t bytes_ = 0;
  std::size_t succeeding_ = 0;  // told of their success, not yet running
  std::size_t failing_ = 0;     // told of their failure, not yet running
  store::Revision submitted_ = 0;
  Signal resumed_signal_;
};

}  // namespace skiff::raft
