#include "skiff/lib/base/pacer.hpp"

#include "skiff/lib/base/scope_exit.hpp"

namespace skiff {

Task<void> Pacer::take_turn(std::size_t work) {
  constexpr std::size_t kWorkPerIteration = 512 * 1024;
  const auto position = waiting_.insert(waiting_.end(), work);
  const ScopeExit leave([&] { waiting_.erase(position); });
  while (position != waiting_.begin()) co_await yield();
  if (spent_ >= kWorkPerIteration) {
    co_await yield();
    spent_ = 0;
  }
  spent_ += work;
}

}  // namespace skiff
