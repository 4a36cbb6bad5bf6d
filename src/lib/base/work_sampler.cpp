#include "skiff/lib/base/work_sampler.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <csignal>
#include <list>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/thread_mutex.hpp"
#include "thread_work.hpp"

namespace skiff {
namespace {

constexpr Duration kWorkSampleInterval = 20ms;
constexpr unsigned kSamplesPerKillCount = 25, kSamplesPerDecay = 3000;
// Work is scored in bytes: the rise of the process's peak memory, and this much for each sample.
constexpr std::uint64_t kBytesPerSample = 256U << 10U;
constexpr std::uint64_t kMinSuspectScore = 8U << 20U;
constexpr std::size_t kMaxPrintable = 200;

// A WorkOrigin that needs no other memory.
struct OriginText {
  std::array<char, 63> ns{};
  std::array<char, kMaxPrintable> object{};
  std::size_t ns_size = 0, object_size = 0;

  WorkOrigin view() const { return {{ns.data(), ns_size}, {object.data(), object_size}}; }
  bool has_origin_of(const OriginText& other) const {
    const WorkOrigin a = view(), b = other.view();
    return a.ns == b.ns && (!a.ns.empty() || a.object == b.object);
  }
};

struct PublishedWork;
ThreadMutex published_mutex;                                                 // NOLINT
std::list<PublishedWork*> published_work SKIFF_GUARDED_BY(published_mutex);  // NOLINT

struct PublishedWork {
  PublishedWork() {
    const ThreadLock lock(published_mutex);
    published_work.push_back(this);
  }
  ~PublishedWork() {
    const ThreadLock lock(published_mutex);
    published_work.remove(this);
  }

  ThreadMutex mutex;
  OriginText text SKIFF_GUARDED_BY(mutex);  // without an object: nothing in particular
};

// Returns the part of `out` that it has filled.
std::span<OriginText> work_in_progress(std::span<OriginText> out) {
  std::size_t count = 0;
  const ThreadLock lock(published_mutex);
  for (PublishedWork* work : published_work) {
    const ThreadLock own_lock(work->mutex);
    if (work->text.object_size > 0 && count < out.size()) out[count++] = work->text;
  }
  return out.first(count);
}

struct OriginScore {
  OriginText origin;  // its object wins a majority vote, which needs no memory for each object
  std::uint64_t time = 0, bytes = 0, lead = 0;

  std::uint64_t total() const { return time + bytes; }
  void add(const OriginText& work, std::uint64_t growth) {
    const std::uint64_t score = kBytesPerSample + growth;
    time += kBytesPerSample;
    bytes += growth;
    if (work.view().object == origin.view().object) {
      lead += score;
    } else if (lead > score) {
      lead -= score;
    } else {
      lead = score - lead;
      origin = work;
    }
  }
};

// The origins with the most work. A new one replaces that with the least.
class OriginScores {
 public:
  void add(const OriginText& work, std::uint64_t growth) {
    auto score = std::ranges::find_if(
        scores_, [&](const OriginScore& known) { return known.origin.has_origin_of(work); });
    if (score == scores_.end()) {
      score = std::ranges::min_element(scores_, {}, &OriginScore::total);
      *score = {work};
    }
    score->add(work, growth);
  }
  // Hours of ordinary work must not outweigh the seconds that exhaust the memory.
  void decay() {
    for (OriginScore& score : scores_) {
      score.time /= 2;
      score.lead = std::min(score.lead, score.total());
    }
  }
  void forget_memory() {
    for (OriginScore& score : scores_) score.bytes = 0;
    decay();
  }
  OriginScore busiest() const {
    const OriginScore& most = *std::ranges::max_element(scores_, {}, &OriginScore::total);
    return most.total() >= kMinSuspectScore ? most : OriginScore();
  }

 private:
  std::array<OriginScore, 64> scores_;
};

void sample_work(const std::atomic<bool>& stopping,
                 const std::function<bool(const WorkOrigin&)>& ignores,
                 const std::function<void(const WorkProfile&)>& changed) {
  const auto rounded = [](std::uint64_t bytes) { return bytes >> 20U << 20U; };
  const auto fields = [](const WorkProfile& p) {
    return std::tie(p.oom_kills, p.peak_bytes, p.busiest.ns, p.busiest.object, p.busiest_bytes);
  };
  const UniqueFd statm(::open("/proc/self/statm", O_RDONLY | O_CLOEXEC));
  OriginScores scores;
  std::array<OriginText, 32> threads;
  OriginText reported_origin;
  std::uint64_t peak = anonymous_memory(statm), samples = 0;
  for (WorkProfile profile, reported; !stopping; std::this_thread::sleep_for(kWorkSampleInterval)) {
    if (samples % kSamplesPerKillCount == 0) profile.oom_kills = oom_kills_since_boot();
    if (++samples % kSamplesPerDecay == 0) scores.decay();
    const std::uint64_t used = anonymous_memory(statm);
    if (used < peak / 4 * 3) {
      peak = used;
      scores.forget_memory();
    }
    const std::uint64_t growth = std::max(used, peak) - peak;
    peak += growth;
    const std::span<OriginText> running = work_in_progress(threads);
    for (OriginText& work : running) {
      work.object_size = make_printable({work.object.data(), work.object_size}).size();
      if (!ignores(work.view())) scores.add(work, growth / running.size());
    }
    const OriginScore busiest = scores.busiest();
    profile = {profile.oom_kills, rounded(peak), busiest.origin.view(), rounded(busiest.bytes)};
    if (fields(profile) == fields(reported)) continue;
    reported_origin = busiest.origin;
    reported = profile;
    reported.busiest = reported_origin.view();
    changed(reported);
  }
}

}  // namespace

std::atomic<bool> work_is_sampled = false;  // NOLINT

void publish_work(const Activity::View* work) noexcept {
  static thread_local PublishedWork own;
  const ThreadLock lock(own.mutex);
  OriginText& text = own.text;
  text.object_size = 0;
  if (work == nullptr || (work->ns.empty() && work->operation != kRequestOperation)) return;
  text.ns_size = work->ns.copy(text.ns.data(), text.ns.size());
  const auto written =
      fmt::format_to_n(text.object.data(), text.object.size(), "{} {}", work->resource, work->name);
  text.object_size = std::min(written.size, text.object.size());
}

std::string_view make_printable(std::span<char> text) noexcept {
  text = text.first(std::min(text.size(), kMaxPrintable));
  std::ranges::replace_if(
      text, [](char c) { return c < ' ' || c > '~' || c == '"' || c == '\\'; }, '?');
  return {text.data(), text.size()};
}

std::size_t anonymous_memory(const UniqueFd& statm) {
  char buffer[128];
  const ssize_t n = ::pread(statm.get(), buffer, sizeof buffer, 0);
  std::string_view text(buffer, static_cast<std::size_t>(std::max<ssize_t>(n, 0)));
  next_token(text, ' ');
  const auto resident = parse_integer<std::size_t>(next_token(text, ' ')).value_or(0);
  const auto shared = parse_integer<std::size_t>(next_token(text, ' ')).value_or(resident);
  return (resident - std::min(shared, resident)) * static_cast<std::size_t>(::getpagesize());
}

std::int64_t oom_kills_since_boot() {
  char buffer[16U << 10U];
  std::size_t size = 0;
  const UniqueFd file(::open("/proc/vmstat", O_RDONLY | O_CLOEXEC));
  for (ssize_t n = 0; (n = ::read(file.get(), buffer + size, sizeof buffer - size)) > 0;)
    size += static_cast<std::size_t>(n);
  for (std::string_view text(buffer, size); !text.empty();) {
    std::string_view line = next_token(text, '\n');
    if (next_token(line, ' ') == "oom_kill") return parse_integer(line).value_or(0);
  }
  return 0;
}

WorkSampler::WorkSampler(std::function<bool(const WorkOrigin&)> ignores,
                         std::function<void(const WorkProfile&)> changed) {
  work_is_sampled = true;
  sigset_t all, previous;
  sigfillset(&all);
  ::pthread_sigmask(SIG_BLOCK, &all, &previous);  // the thread inherits the mask
  thread_ = std::thread([this, ignores = std::move(ignores), changed = std::move(changed)] {
    ::pthread_setname_np(::pthread_self(), "work-sampler");
    try {
      sample_work(stopping_, ignores, changed);
    } catch (const std::bad_alloc&) {  // NOLINT: the last profile stands
    }
  });
  ::pthread_sigmask(SIG_SETMASK, &previous, nullptr);
}

WorkSampler::~WorkSampler() {
  stopping_ = true;
  thread_.join();
  work_is_sampled = false;
}

}  // namespace skiff
