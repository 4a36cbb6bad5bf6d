#include "skiff/base/pacer.hpp"

namespace skiff {

Task<void> Pacer::take_turn(std::size_t work) {
  constexpr std::size_t kWorkPerIteration = 512 * 1024;
  struct Place {
    std::list<std::size_t>& queue;
    std::list<std::size_t>::iterator position;
    ~Place() { queue.erase(position); }
  };
  const Place place{waiting_, waiting_.insert(waiting_.end(), work)};
  while (place.position != waiting_.begin()) co_await yield();
  if (spent_ >= kWorkPerIteration) {
    co_await yield();
    spent_ = 0;
  }
  spent_ += work;
}

}  // namespace skiff
