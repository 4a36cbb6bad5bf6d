// Tracks the local store's pending appends. One append may span several Raft entries, which are
// applied together. The store publishes the records when its append() resumes; until then, no later
// entry may be applied and no new write accepted.
#pragma once

#include <functional>
#include <map>
#include <optional>

#include "common/waiter.hpp"
#include "skiff/storage/raft/raft.hpp"

namespace skiff::raft {

class LocalAppends {
 public:
  struct Span {
    Index first = 0;
    Index last = 0;
  };

  // Held by the waiting coroutine, to signal that it has resumed, however it ends.
  class Ticket {
   public:
    Ticket(LocalAppends& appends, WaiterPtr waiter, Index last)
        : appends_(appends), waiter_(std::move(waiter)), last_(last) {}
    ~Ticket() { appends_.waiter_resumed(*waiter_, last_); }
    Ticket(const Ticket&) = delete;
    Ticket& operator=(const Ticket&) = delete;
    Task<Result<void>> outcome() const { return wait_for(waiter_); }

   private:
    LocalAppends& appends_;
    WaiterPtr waiter_;
    Index last_;
  };

  // `changed` is called when something that had to wait may be applied or accepted.
  LocalAppends(Executor executor, std::function<void()> changed)
      : executor_(executor), changed_(std::move(changed)), resumed_signal_(executor) {}

  // The newest revision that became an entry of this leadership; 0: none.
  store::Revision submitted() const { return submitted_; }
  void submit(store::Revision revision);
  void begin_leadership() { submitted_ = 0; }

  Ticket add(Span span, std::size_t bytes);
  std::size_t bytes() const { return bytes_; }  // not applied yet

  // Returns the pending append that contains entry `index`, if a task waits for it.
  std::optional<Span> waiting_for(Index index) const;
  // Marks the append as applied. Its waiter publishes it.
  void succeed(Span span);
  // The waiter was cancelled, so the last entry is applied like another server's.
  void erase_abandoned(Index last);
  // Fails the appends that do not end before `from`.
  void fail(Index from, const Error& reason);

  // Returns true if failed waiters have not yet resumed. Their entries may still commit.
  bool failing() const { return failing_ != 0; }
  // Waits until all notified waiters have resumed.
  Task<void> wait_for_waiters();

 private:
  struct Append {
    Index first = 0;
    std::size_t bytes = 0;
    bool abandoned = false;  // the waiter was cancelled
    WaiterPtr waiter;
  };
  using Appends = std::map<Index, Append>;  // by last index
  Appends::iterator erase(Appends::iterator it);
  void waiter_resumed(const Waiter& waiter, Index last);

  Executor executor_;
  std::function<void()> changed_;
  Appends appends_;
  std::size_t bytes_ = 0;
  std::size_t succeeding_ = 0;  // succeeded, not yet resumed
  std::size_t failing_ = 0;     // failed, not yet resumed
  store::Revision submitted_ = 0;
  Signal resumed_signal_;
};

}  // namespace skiff::raft
