// Memory accounting for anonymous connections: a MemoryBudget has one MemoryAccount per connection,
// which sums the MemoryCharges of that connection's buffers. Sizes are in bytes. Loop thread only.
#pragma once

#include <functional>
#include <list>
#include <optional>

#include "skiff/http/server.hpp"

namespace skiff::http {

class MemoryAccount;

class MemoryBudget {
 public:
  explicit MemoryBudget(std::size_t limit) : limit_(limit) {}

  bool nearly_full() const noexcept { return open_bytes_ > limit_ / 4 * 3; }
  // Evicts connections until an eighth of the memory in use, and any excess, is being released.
  void evict(TimePoint now);

 private:
  friend class MemoryAccount;
  const std::size_t limit_;
  std::size_t open_bytes_ = 0;
  std::size_t evicted_bytes_ = 0;  // still held, for example by handlers that have not returned
  std::list<MemoryAccount*> open_;
};

class MemoryAccount {
 public:
  // `close` is called on eviction, from within MemoryCharge::set() of any connection. It must not
  // change charges or destroy accounts. `budget` and `clock` outlive the account.
  MemoryAccount(MemoryBudget& budget, Clock& clock, std::function<void()> close);
  MemoryAccount(const MemoryAccount&) = delete;
  MemoryAccount& operator=(const MemoryAccount&) = delete;
  ~MemoryAccount() { exempt(); }

  // Removes the connection from the budget permanently.
  void exempt() noexcept;
  bool is_exempt() const noexcept { return state_ == State::exempt; }
  // Connections that made progress recently are evicted last.
  void record_progress();
  // Why a request, as far as it has been received, must be refused; empty if it may continue.
  std::optional<Rejection> check(const Request& request, Authentication authentication) const;

 private:
  friend class MemoryBudget;
  friend class MemoryCharge;
  enum class State : std::uint8_t { open, evicted, exempt };
  void replace(std::size_t before, std::size_t after);

  MemoryBudget& budget_;
  Clock& clock_;
  std::function<void()> close_;
  std::list<MemoryAccount*>::iterator position_;  // in budget_.open_, while open
  TimePoint last_progress_;
  std::size_t bytes_ = 0;
  State state_ = State::open;
};

class MemoryCharge {
 public:
  explicit MemoryCharge(MemoryAccount& account) : account_(account) {}
  MemoryCharge(const MemoryCharge&) = delete;
  MemoryCharge& operator=(const MemoryCharge&) = delete;
  ~MemoryCharge() { set(0); }

  // An increase may evict connections, including this one.
  void set(std::size_t bytes) { account_.replace(std::exchange(bytes_, bytes), bytes); }

 private:
  MemoryAccount& account_;
  std::size_t bytes_ = 0;
};

// Estimated memory of a parsed request, of a handler working on it, and of an unsent response body.
std::size_t request_memory(const Request& request) noexcept;
std::size_t handler_memory(const Request& request) noexcept;
std::size_t response_memory(const Buffers& body) noexcept;

Rejection overload_rejection();

}  // namespace skiff::http
