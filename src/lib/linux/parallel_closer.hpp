// Closes descriptors on other threads. The last close of a removed file frees its blocks.
#pragma once

#include <array>
#include <cstddef>
#include <future>
#include <utility>
#include <vector>

#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::sys {

// The destructor waits until all are closed.
class ParallelCloser {
 public:
  void add(UniqueFd fd) {
    batch_.push_back(std::move(fd));
    if (batch_.size() < kBatchSize) return;
    std::future<void>& oldest = threads_[batches_++ % threads_.size()];
    oldest = {};  // waits for it
    // If no thread can be started, the batch is closed with its future.
    oldest = std::async(std::launch::async | std::launch::deferred,
                        [batch = std::exchange(batch_, {})]() mutable { batch.clear(); });
  }

 private:
  static constexpr std::size_t kBatchSize = 16;

  std::array<std::future<void>, 8> threads_;
  std::size_t batches_ = 0;
  std::vector<UniqueFd> batch_;
};

}  // namespace skiff::sys
