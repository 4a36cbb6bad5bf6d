// What a write takes, releases or depends on besides its own object.
#pragma once

#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "core/quota_usage.hpp"
#include "skiff/storage/store/item.hpp"

namespace skiff::registry {

// Unless commit() was called, destruction and assignment release what was reserved in memory.
class Reservations {
 public:
  Reservations() = default;
  Reservations(Reservations&& other) noexcept : held_(std::exchange(other.held_, {})) {}
  Reservations& operator=(Reservations&& other) noexcept {
    abort();
    held_ = std::exchange(other.held_, {});
    return *this;
  }
  ~Reservations() { abort(); }

  // The callbacks must not throw.
  void on_commit(std::function<void()> f) { held_.on_commit.push_back(std::move(f)); }
  void on_abort(std::function<void()> f) { held_.on_abort.push_back(std::move(f)); }
  // Runs one set of callbacks and discards both.
  void commit() { run(held_.on_commit); }
  void abort() { run(held_.on_abort); }
  // Whether something has to be done when the outcome of the write is known.
  bool is_pending() const noexcept {
    return !held_.on_commit.empty() || !held_.on_abort.empty() || !held_.charges.empty();
  }

  // Names of allocations (allocations.hpp) that this write needs, or no longer needs.
  void take(std::string name) { held_.taken.push_back(std::move(name)); }
  void mark_released(std::string name) { held_.released.push_back(std::move(name)); }
  const std::vector<std::string>& taken() const noexcept { return held_.taken; }
  const std::vector<std::string>& released() const noexcept { return held_.released; }
  void charge(QuotaCharges charges) { held_.charges = std::move(charges); }
  const QuotaCharges& charges() const noexcept { return held_.charges; }
  void require(store::Guard guard) { held_.guards.push_back(std::move(guard)); }
  std::vector<store::Guard> take_guards() noexcept { return std::move(held_.guards); }

 private:
  using Callbacks = std::vector<std::function<void()>>;
  void run(const Callbacks& callbacks) {
    for (const auto& f : callbacks) f();
    held_.on_commit.clear();
    held_.on_abort.clear();
  }

  struct Held {
    Callbacks on_commit;
    Callbacks on_abort;
    std::vector<std::string> taken;
    std::vector<std::string> released;
    QuotaCharges charges;
    std::vector<store::Guard> guards;
  };
  Held held_;
};

}  // namespace skiff::registry
