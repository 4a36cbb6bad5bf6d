#include "skiff/base/watchdog.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <condition_variable>
#include <csignal>

#include "skiff/base/clock.hpp"
#include "skiff/base/unique_fd.hpp"
#include "stack_dump.hpp"

namespace skiff {
namespace {

// Counts the starts and ends of iterations, so it is odd while one is in progress.
thread_local std::atomic<std::uint64_t>* loop_phase = nullptr;  // NOLINT: see LoopLatency

void advance_loop_phase() noexcept {
  if (loop_phase == nullptr) return;
  loop_phase->store(loop_phase->load(std::memory_order_relaxed) + 1, std::memory_order_relaxed);
}

}  // namespace

// The thread does not log: the stalled loop may hold the log's lock.
struct Watchdog::State {
  Options options;
  Duration period{};
  std::atomic<std::uint64_t> phase = 1;
  pthread_t loop = ::pthread_self();
  clockid_t loop_clock{};
  UniqueFd loop_stat{::open("/proc/thread-self/stat", O_RDONLY | O_CLOEXEC)};
  std::mutex mutex;
  std::condition_variable stop_requested;
  bool stopping = false;
  std::thread thread;

  struct Stall {
    std::uint64_t phase = 0;
    Duration cpu_at_start{};
    Duration asleep{};
    Duration on_disk{};
    bool logged = false;
  } stall;

  Duration loop_cpu() const {
    timespec time{};
    ::clock_gettime(loop_clock, &time);
    return std::chrono::seconds(time.tv_sec) + Duration(time.tv_nsec);
  }

  // The state field of proc(5), or '?'.
  char loop_state() const {
    char buffer[128];
    const ssize_t n = ::pread(loop_stat.get(), buffer, sizeof buffer, 0);
    const std::string_view text(buffer, static_cast<std::size_t>(std::max<ssize_t>(n, 0)));
    const std::size_t name_end = text.rfind(')');
    return name_end != text.npos && name_end + 2 < text.size() ? text[name_end + 2] : '?';
  }

  void inspect() {
    const std::uint64_t seen = phase.load(std::memory_order_relaxed);
    if (seen % 2 == 0) return;
    if (seen != stall.phase) {
      stall = {.phase = seen, .cpu_at_start = loop_cpu()};
      return;
    }
    // One period per inspection, however late it is: the whole process may have been stopped.
    const char state = loop_state();
    if (phase.load(std::memory_order_relaxed) != seen) return;
    if (state == 'S') stall.asleep += period;
    if (state == 'D') stall.on_disk += period;
    const Duration stalled = loop_cpu() - stall.cpu_at_start + stall.asleep;
    if (stalled >= options.timeout) {
      abort_thread(loop, "watchdog: the event loop stalled");
      std::this_thread::sleep_for(15s);
      ::_exit(1);  // the thread does not handle signals
    }
    if (stalled + stall.on_disk >= options.timeout / 6 && !std::exchange(stall.logged, true)) {
      dump_thread(loop, "watchdog: the event loop is not responding");
    }
  }

  void run() {
    sigset_t all;
    sigfillset(&all);
    ::pthread_sigmask(SIG_BLOCK, &all, nullptr);
    ::pthread_setname_np(::pthread_self(), "watchdog");
    std::unique_lock lock(mutex);
    do {
      if (options.keep_alive) options.keep_alive();
      if (options.timeout > Duration::zero()) inspect();
    } while (!stop_requested.wait_for(lock, period, [this] { return stopping; }));
  }
};

Watchdog::Watchdog(Options options) : state_(std::make_unique<State>()) {
  State& s = *state_;
  s.options = std::move(options);
  s.period = s.options.timeout > Duration::zero() ? s.options.timeout / 6 : Duration::max();
  if (s.options.keep_alive) s.period = std::min(s.period, s.options.keep_alive_period);
  if (s.period == Duration::max()) return;
  ::pthread_getcpuclockid(s.loop, &s.loop_clock);
  loop_phase = &s.phase;
  s.thread = std::thread([&s] { s.run(); });
}

Watchdog::~Watchdog() {
  if (!state_->thread.joinable()) return;
  loop_phase = nullptr;
  {
    const std::scoped_lock lock(state_->mutex);
    state_->stopping = true;
  }
  state_->stop_requested.notify_one();
  state_->thread.join();
}

void Watchdog::loop_waits() noexcept { advance_loop_phase(); }
void Watchdog::loop_runs() noexcept { advance_loop_phase(); }

}  // namespace skiff
