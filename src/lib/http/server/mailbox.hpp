// Passes functions from one thread to another, which runs them in order.
#pragma once

#include <boost/asio/post.hpp>
#include <functional>
#include <memory>
#include <vector>

#include "skiff/lib/base/task.hpp"

namespace skiff::http {

// Waking a thread costs more than most messages do, so they are passed in batches: when the sender
// has run its ready handlers, or earlier if enough are waiting to keep both threads busy.
class Mailbox {
 public:
  Mailbox(Executor sender, Executor receiver)
      : sender_(std::move(sender)), queue_(std::make_shared<Queue>(std::move(receiver))) {}

  // Call on the sender's thread. `message` must not throw: a task waits for it, or for a later one.
  void send(std::function<void()> message) {
    constexpr std::size_t kBatch = 16;
    queue_->messages.push_back(std::move(message));
    if (queue_->messages.size() >= kBatch) return queue_->flush();
    if (std::exchange(queue_->flush_posted, true)) return;
    asio::post(sender_, [queue = queue_] {
      queue->flush_posted = false;
      queue->flush();
    });
  }

 private:
  struct Queue {
    explicit Queue(Executor to) : receiver(std::move(to)) {}
    void flush() {
      if (messages.empty()) return;
      asio::post(receiver, [batch = std::exchange(messages, {})]() noexcept {
        for (const auto& message : batch) message();
      });
    }
    Executor receiver;
    std::vector<std::function<void()>> messages;
    bool flush_posted = false;
  };

  Executor sender_;
  std::shared_ptr<Queue> queue_;  // a posted flush may outlive the mailbox
};

}  // namespace skiff::http
