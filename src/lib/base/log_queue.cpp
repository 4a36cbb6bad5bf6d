#include "skiff/lib/base/log_queue.hpp"

#include <poll.h>
#include <unistd.h>

#include <atomic>
#include <condition_variable>
#include <csignal>
#include <thread>

#include "log_output.hpp"
#include "skiff/lib/base/thread_mutex.hpp"

namespace skiff::log {
namespace {

// Nothing allocates or writes while it holds the mutex, so a thread that crashes does not keep the
// last lines from being written.
class LineQueue {
 public:
  LineQueue() {
    // These pages are not resident until they are used.
    pending_.reserve(kBatchBytes);
    batch_.reserve(kBatchBytes);
  }

  bool belongs_to_this_process() const noexcept { return ::getpid() == pid_; }
  bool is_idle() const noexcept { return idle_; }

  void push(std::string_view lines) {
    const ThreadLock lock(mutex_);
    // Shorter lines that would fit are dropped too, so that the report is where the gap is.
    if (dropped_ > 0 || lines.size() > kBatchBytes - pending_.size()) {
      dropped_ += static_cast<std::uint64_t>(std::ranges::count(lines, '\n'));
    } else {
      pending_ += lines;
    }
    idle_ = false;
    filled_.notify_one();
    wait_briefly();
  }

  [[noreturn]] void run() {
    ::pthread_setname_np(::pthread_self(), "log");
    for (;;) {
      const std::uint64_t dropped = take_batch();
      for (std::string_view rest = batch_; !rest.empty();) {
        const std::size_t size = std::min(rest.find('\n'), rest.size() - 1) + 1;
        write_line(rest.substr(0, size));
        rest.remove_prefix(size);
      }
      if (dropped == 0) continue;
      write_line(format_line(RealClock().wall(), Level::warn, "log",
                             "dropped lines that could not be written in time",
                             {{"lines", dropped}}) +
                 '\n');
    }
  }

 private:
  static constexpr std::size_t kBatchBytes = 512U << 10U;
  static constexpr Duration kWaitPerSecond = 25ms;

  void wait_briefly() SKIFF_REQUIRES(mutex_) {
    const TimePoint start = std::chrono::steady_clock::now();
    if (start - second_start_ >= 1s) {
      second_start_ = start;
      waited_ = {};
    }
    if (behind_ || waited_ >= kWaitPerSecond) return;
    const bool written =
        emptied_.wait_until(mutex_, start + kWaitPerSecond - waited_, [this] { return is_idle(); });
    behind_ = !written;
    waited_ += std::chrono::steady_clock::now() - start;
  }

  // Waits for lines, and returns the number of those that were dropped after them.
  std::uint64_t take_batch() {
    const ThreadLock lock(mutex_);
    while (pending_.empty() && dropped_ == 0) {
      idle_ = true;
      behind_ = false;
      emptied_.notify_all();
      filled_.wait(mutex_);
    }
    batch_.clear();
    batch_.swap(pending_);
    return std::exchange(dropped_, 0);
  }

  const pid_t pid_ = ::getpid();
  std::string batch_;  // only run() uses it
  ThreadMutex mutex_;
  std::condition_variable_any filled_, emptied_;
  std::atomic<bool> idle_ = true;  // changes only under the mutex
  std::string pending_ SKIFF_GUARDED_BY(mutex_);
  std::uint64_t dropped_ SKIFF_GUARDED_BY(mutex_) = 0;
  bool behind_ SKIFF_GUARDED_BY(mutex_) = false;  // a caller has given up waiting
  TimePoint second_start_ SKIFF_GUARDED_BY(mutex_){};
  Duration waited_ SKIFF_GUARDED_BY(mutex_){};  // since second_start_
};

// Never freed: its thread may be in a write that does not return.
std::atomic<LineQueue*> line_queue = nullptr;  // NOLINT
// For a signal handler, whose thread may hold the queue's mutex.
thread_local volatile std::sig_atomic_t is_queueing = 0;  // NOLINT

LineQueue* own_queue() noexcept {
  LineQueue* queue = line_queue;
  return queue != nullptr && queue->belongs_to_this_process() ? queue : nullptr;
}

}  // namespace

void start_queue() {
  auto* queue = new LineQueue;
  // The thread inherits the mask. It must not run a handler that waits for it.
  sigset_t all, previous;
  sigfillset(&all);
  ::pthread_sigmask(SIG_BLOCK, &all, &previous);
  std::thread([queue] { queue->run(); }).detach();
  ::pthread_sigmask(SIG_SETMASK, &previous, nullptr);
  line_queue = queue;
}

bool try_queue(std::string_view lines) noexcept {
  LineQueue* queue = own_queue();
  if (queue == nullptr || is_queueing != 0) return false;
  is_queueing = 1;
  queue->push(lines);
  is_queueing = 0;
  return true;
}

void flush() noexcept {
  constexpr int kPollMilliseconds = 10, kMaxPolls = 300;
  const LineQueue* queue = own_queue();
  for (int i = 0; queue != nullptr && !queue->is_idle() && i < kMaxPolls; ++i)
    ::poll(nullptr, 0, kPollMilliseconds);
}

}  // namespace skiff::log
