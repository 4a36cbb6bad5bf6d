// Start-time fair queuing with shuffle sharding (KEP-1040, "API Priority and Fairness"). A flow
// that sends a thousand requests fills only its own few queues and gets the same share as other
// flows. Uses no clock or I/O.
#pragma once

#include <cstdint>
#include <list>
#include <vector>

namespace skiff::apiserver {

// A queued request. Owned by the waiting task, which must remove it if it stops waiting.
struct QueuedRequest {
  std::uint64_t flow = 0;  // hash of the flow identifier
  int seats = 1;
  std::size_t queue = 0;  // set by push()
};

class FairQueues {
 public:
  struct Shape {
    std::size_t queues = 1;
    std::size_t hand_size = 1;  // how many of them a flow may use
    std::size_t length = 50;    // maximum length of each queue
    bool operator==(const Shape&) const = default;
  };

  explicit FairQueues(Shape shape);

  // Adds to the flow's shortest queue. Returns false if that is full and `force` is not set.
  bool push(QueuedRequest* request, bool force = false);
  // Returns the next request without removing it, or null if none is queued.
  QueuedRequest* next() const;
  // Removes next() and charges its flow.
  void pop();
  // Removes a request that stopped waiting.
  void remove(QueuedRequest* request);

  std::size_t size() const noexcept { return size_; }
  bool empty() const noexcept { return size_ == 0; }
  const Shape& shape() const noexcept { return shape_; }
  // Returns the distinct queues that shuffle sharding assigns to a flow.
  std::vector<std::size_t> hand(std::uint64_t flow) const;

 private:
  struct Queue {
    std::list<QueuedRequest*> waiting;  // an empty deque would take 600 bytes
    std::int64_t start = 0;             // virtual time at which its next request begins
    std::int64_t seats = 0;             // seats of the queued requests
  };
  std::size_t next_queue() const;

  Shape shape_;
  std::vector<Queue> queues_;
  std::int64_t now_ = 0;  // virtual time: seats served per queue
  std::size_t size_ = 0;
  std::size_t last_ = 0;  // served last, for round-robin among equal queues
};

}  // namespace skiff::apiserver
