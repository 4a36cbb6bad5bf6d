// A scope guard: `const ScopeExit done([&] { pending_.erase(id); });`. The function also runs when
// a coroutine is cancelled at a co_await. It must not throw.
#pragma once

#include <utility>

namespace skiff {

template <class F>
class [[nodiscard]] ScopeExit {
 public:
  explicit ScopeExit(F function) : function_(std::move(function)) {}
  ScopeExit(const ScopeExit&) = delete;
  ScopeExit& operator=(const ScopeExit&) = delete;
  ~ScopeExit() {
    if (active_) function_();
  }

  // Keeps the function from running, as when the work that it would roll back has succeeded.
  void release() noexcept { active_ = false; }

 private:
  F function_;
  bool active_ = true;
};

}  // namespace skiff
