#include "skiff/lib/base/memory.hpp"

#include <fcntl.h>
#include <malloc.h>
#include <sys/resource.h>

#include <array>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <vector>

#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/heap.hpp"
#include "skiff/lib/base/thread_mutex.hpp"

namespace skiff {
namespace {

constexpr std::size_t kUnmonitoredLimit = clamp_size(4ULL << 30U);
constexpr std::size_t kSingleArenaLimit = std::size_t{1} << 30U;
constexpr Duration kSampleInterval = 2ms;
constexpr Duration kLimitsInterval = 1s;
constexpr int kHeapPauseFactor = 20;  // inspecting the heap takes at most 1/20 of the loop's time

// Memory belongs to the process. The mutex also guards the monitor's members.
ThreadMutex monitor_mutex;                                         // NOLINT
std::vector<int> helper_statms SKIFF_GUARDED_BY(monitor_mutex);    // NOLINT
MemoryMonitor* monitor SKIFF_GUARDED_BY(monitor_mutex) = nullptr;  // NOLINT

// Keeps `limit` if the call fails, as it does under the ingress proxy's seccomp filter.
void read_rlimit(int resource, std::size_t& limit) {
  rlimit value{};
  if (::getrlimit(resource, &value) == 0) limit = clamp_size(value.rlim_cur);
}

std::size_t saturating_minus(std::size_t a, std::size_t b) { return a - std::min(a, b); }

struct Usage {
  std::size_t address_space, anonymous, data;
};

// `statm` is that file of a process (proc(5)). If it cannot be read, nothing counts as used.
Usage read_usage(int statm) {
  std::size_t size = 0, resident = 0, shared = 0, data = 0;
  char text[128] = "";
  ::lseek(statm, 0, SEEK_SET);
  if (::read(statm, text, sizeof text - 1) > 0) {
    std::sscanf(text, "%zu %zu %zu %*u %*u %zu", &size, &resident, &shared, &data);  // NOLINT
  }
  const auto page = static_cast<std::size_t>(::sysconf(_SC_PAGESIZE));
  return {size * page, saturating_minus(resident, shared) * page, data * page};
}

// malloc_trim() skips the free end of a thread's arena, which can be 64 MiB. glibc releases that
// only when 64 KiB of the arena are freed, which any thread can cause by resizing a block in it.
struct ArenaBlock {
  static constexpr std::size_t kBytes = 2048;  // too large for a thread's cache of foreign blocks
  static inline ThreadMutex mutex;             // NOLINT
  static inline ArenaBlock* first SKIFF_GUARDED_BY(mutex) = nullptr;  // NOLINT
  // An arena outlives its threads, so each keeps the block of the last one that has ended.
  static inline std::array<void*, 64> of_ended_threads SKIFF_GUARDED_BY(mutex){};  // NOLINT

  ArenaBlock() {
    const ThreadLock lock(mutex);
    next = std::exchange(first, this);
  }
  ~ArenaBlock() {
    const ThreadLock lock(mutex);
    ArenaBlock** link = &first;
    while (*link != this) link = &(*link)->next;
    *link = next;
    const std::uintptr_t arena = reinterpret_cast<std::uintptr_t>(memory) / (64U << 20U);
    std::free(std::exchange(of_ended_threads[arena % of_ended_threads.size()], memory));
  }
  static void trim_arena_of(void*& block) {
    for (const std::size_t bytes : {std::size_t{96} << 10U, kBytes}) {
      if (void* moved = std::realloc(block, bytes)) block = moved;
    }
  }

  void* memory = std::malloc(kBytes);
  ArenaBlock* next SKIFF_GUARDED_BY(mutex) = nullptr;
};

}  // namespace

void register_thread_arena() { static thread_local ArenaBlock block; }

void release_free_memory() {
  // With 32 bits, an arena keeps at most 1 MiB.
  if (sizeof(void*) == 8 && MemoryMonitor::own_limit() > kSingleArenaLimit) {
    const ThreadLock lock(ArenaBlock::mutex);
    // Setting a threshold stops glibc from raising both with use, so they get their final values.
    ::mallopt(M_MMAP_THRESHOLD, 32 << 20);
    ::mallopt(M_TRIM_THRESHOLD, 0);
    ::mallopt(M_TOP_PAD, 0);
    for (ArenaBlock* block = ArenaBlock::first; block != nullptr; block = block->next)
      ArenaBlock::trim_arena_of(block->memory);
    for (void*& block : ArenaBlock::of_ended_threads) {
      if (block != nullptr) ArenaBlock::trim_arena_of(block);
      std::free(std::exchange(block, nullptr));
    }
    ::mallopt(M_TOP_PAD, 128 << 10);
    ::mallopt(M_TRIM_THRESHOLD, 64 << 20);
  }
  ::malloc_trim(0);
}

MemoryMonitor::MemoryMonitor(std::function<std::size_t()> machine_limit)
    : machine_limit_(std::move(machine_limit)),
      statm_(::open("/proc/self/statm", O_RDONLY | O_CLOEXEC)) {
  const ThreadLock lock(monitor_mutex);
  SKIFF_ASSERT(monitor == nullptr, "memory is already monitored");
  monitor = this;
  sample();
  // Memory that is free in one thread's arena cannot be used by another thread.
  if (own_limit_ <= kSingleArenaLimit) ::mallopt(M_ARENA_MAX, 1);
  // Fast bins put off merging freed blocks until a large allocation, which then takes hundreds of
  // milliseconds after large documents were freed. The per-thread cache is as fast without them.
  ::mallopt(M_MXFAST, 0);
}

MemoryMonitor::~MemoryMonitor() {
  const ThreadLock lock(monitor_mutex);
  monitor = nullptr;
}

std::size_t MemoryMonitor::limit() {
  const ThreadLock lock(monitor_mutex);
  if (monitor == nullptr) return kUnmonitoredLimit;
  monitor->sample();
  return std::min(monitor->own_limit_, monitor->peer_limit_);
}

std::size_t MemoryMonitor::own_limit() {
  const ThreadLock lock(monitor_mutex);
  if (monitor == nullptr) return kUnmonitoredLimit;
  monitor->sample();
  return monitor->own_limit_;
}

void MemoryMonitor::set_peer_limit(std::size_t bytes) {
  const ThreadLock lock(monitor_mutex);
  if (monitor == nullptr) return;
  monitor->peer_limit_ = bytes;
  monitor->next_sample_ = {};
}

std::size_t MemoryMonitor::available() {
  const ThreadLock lock(monitor_mutex);
  if (monitor == nullptr) return kUnmonitoredLimit;
  monitor->sample();
  return monitor->available_;
}

void MemoryMonitor::set_reserved(std::size_t bytes) {
  const ThreadLock lock(monitor_mutex);
  if (monitor != nullptr) monitor->reserved_ = bytes;
}

void MemoryMonitor::sample() SKIFF_REQUIRES(monitor_mutex) {
  const TimePoint now = std::chrono::steady_clock::now();
  if (now < next_sample_) return;
  if (now >= next_limits_) {
    next_limits_ = now + kLimitsInterval;
    resident_limit_ = machine_limit_();
  }
  read_rlimit(RLIMIT_DATA, data_limit_);
  read_rlimit(RLIMIT_AS, address_limit_);
  own_limit_ = std::min({resident_limit_, data_limit_, address_limit_});
  const std::size_t limit = std::min(own_limit_, peer_limit_);

  const Usage used = read_usage(statm_.get());
  std::size_t physical_left = saturating_minus(resident_limit_, used.anonymous);
  for (const int statm : helper_statms)
    physical_left = saturating_minus(physical_left, read_usage(statm).anonymous);
  std::size_t mappable = std::min(saturating_minus(data_limit_, used.data),
                                  saturating_minus(address_limit_, used.address_space));
  std::size_t peer_left = saturating_minus(peer_limit_, used.anonymous);
  // The kernel counts memory that malloc holds for reuse. That matters only near the limit.
  if (std::min({physical_left, mappable, peer_left}) < limit / 2 + reserved_) {
    if (now >= next_heap_) trim_and_measure_heap();
    const std::size_t unused = std::min(saturating_minus(used.anonymous, heap_used_), heap_free_);
    // What is still resident after trimming is fragmented, and only partly usable.
    physical_left += std::min(unused, own_limit_ / 8);
    mappable = std::min(mappable, own_limit_) + heap_free_;
    peer_left = saturating_minus(peer_limit_, used.anonymous - unused);
  }
  available_ = saturating_minus(std::min({physical_left, mappable, peer_left, limit}), reserved_);
  // A sample takes several system calls, and no process can fill 128 MiB in one interval.
  next_sample_ = now + kSampleInterval * std::clamp(static_cast<int>(available_ >> 27U), 1, 16);
}

void MemoryMonitor::trim_and_measure_heap() {
  const TimePoint began = std::chrono::steady_clock::now();
  ::malloc_trim(0);
  const struct mallinfo2 heap = ::mallinfo2();
  heap_free_ = heap.fordblks;
  heap_used_ = heap.uordblks + heap.hblkhd;
  const TimePoint ended = std::chrono::steady_clock::now();
  next_heap_ = ended + std::min<Duration>(kHeapPauseFactor * (ended - began), 10s);
}

// The descriptor stays with its process, even if the ID is reused.
HelperMemory::HelperMemory(pid_t pid)
    : statm_(::open(("/proc/" + std::to_string(pid) + "/statm").c_str(), O_RDONLY | O_CLOEXEC)) {
  const ThreadLock lock(monitor_mutex);
  if (statm_) helper_statms.push_back(statm_.get());
}

HelperMemory::~HelperMemory() {
  const ThreadLock lock(monitor_mutex);
  std::erase(helper_statms, statm_.get());
}

Error low_memory_error() {
  auto details = std::make_shared<ErrorDetails>();
  details->retry_after_seconds = 1;
  return {Code::too_many_requests,
          "the server is low on memory; try again later, delete objects, or raise its memory limit",
          std::move(details)};
}

}  // namespace skiff
