#include "flowcontrol/fair_queues.hpp"

#include <algorithm>

namespace skiff::apiserver {

FairQueues::FairQueues(Shape shape) : shape_(shape) {
  shape_.queues = std::max<std::size_t>(shape_.queues, 1);
  shape_.hand_size = std::clamp<std::size_t>(shape_.hand_size, 1, shape_.queues);
  queues_.resize(shape_.queues);
}

// Reads the hash as a mixed-radix number, each digit of which selects one of the remaining queues.
std::vector<std::size_t> FairQueues::hand(std::uint64_t flow) const {
  std::vector<std::size_t> cards;
  cards.reserve(shape_.hand_size);
  for (std::size_t i = 0; i < shape_.hand_size; ++i) {
    const std::uint64_t left = shape_.queues - i;
    std::size_t card = flow % left;
    flow /= left;
    std::vector<std::size_t> taken = cards;
    std::sort(taken.begin(), taken.end());
    for (const std::size_t t : taken) {
      if (card >= t) ++card;
    }
    cards.push_back(card);
  }
  return cards;
}

bool FairQueues::push(QueuedRequest* request, bool force) {
  const std::size_t best =
      std::ranges::min(hand(request->flow), {}, [&](std::size_t q) { return queues_[q].seats; });
  Queue& queue = queues_[best];
  if (queue.waiting.size() >= shape_.length && !force) return false;
  // An idle queue does not accumulate credit.
  if (queue.waiting.empty()) queue.start = std::max(queue.start, now_);
  request->queue = best;
  queue.waiting.push_back(request);
  queue.seats += request->seats;
  ++size_;
  return true;
}

// Returns the queue with the earliest virtual finish time.
std::size_t FairQueues::next_queue() const {
  std::size_t best = queues_.size();
  std::int64_t best_end = 0;
  for (std::size_t i = 1; i <= queues_.size(); ++i) {
    const std::size_t at = (last_ + i) % queues_.size();
    const Queue& queue = queues_[at];
    if (queue.waiting.empty()) continue;
    const std::int64_t end = queue.start + queue.waiting.front()->seats;
    if (best != queues_.size() && end >= best_end) continue;
    best = at;
    best_end = end;
  }
  return best;
}

QueuedRequest* FairQueues::next() const {
  return size_ == 0 ? nullptr : queues_[next_queue()].waiting.front();
}

void FairQueues::pop() {
  last_ = next_queue();
  Queue& queue = queues_[last_];
  const QueuedRequest* request = queue.waiting.front();
  queue.waiting.pop_front();
  now_ = std::max(now_, queue.start);
  queue.start += request->seats;
  queue.seats -= request->seats;
  --size_;
}

void FairQueues::remove(QueuedRequest* request) {
  Queue& queue = queues_[request->queue];
  const auto at = std::find(queue.waiting.begin(), queue.waiting.end(), request);
  if (at == queue.waiting.end()) return;
  queue.waiting.erase(at);
  queue.seats -= request->seats;
  --size_;
}

}  // namespace skiff::apiserver
