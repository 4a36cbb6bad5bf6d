// System and virtual clocks, and RFC 3339 timestamps.
#include "skiff/lib/base/clock.hpp"

#include <fmt/compile.h>
#include <sys/timerfd.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/system/system_error.hpp>
#include <limits>

#include "skiff/lib/base/scope_exit.hpp"

namespace skiff {

static_assert(sizeof(time_t) == 8, "certificates are valid beyond 2038");

Task<void> Clock::wait_for_wall_step() {
  Signal never(co_await asio::this_coro::executor);
  co_await never.wait();
}

Task<void> Clock::sleep_until_wall(WallTime when) {
  // The limit keeps a deadline centuries away from overflowing the nanosecond count.
  constexpr std::chrono::microseconds kMaxSleep = 24h;
  while (wall() < when) {
    const Duration left = std::min(when - wall(), kMaxSleep);
    co_await race(sleep_for(left), wait_for_wall_step());
  }
}

TimePoint RealClock::now() const noexcept { return std::chrono::steady_clock::now(); }

WallTime RealClock::wall() const noexcept {
  return std::chrono::time_point_cast<std::chrono::microseconds>(std::chrono::system_clock::now());
}

Task<void> RealClock::sleep_until(TimePoint when) {
  asio::steady_timer timer(co_await asio::this_coro::executor, when);
  co_await timer.async_wait(asio::use_awaitable);
}

// The kernel makes a timer with TFD_TIMER_CANCEL_ON_SET readable when the clock is set.
Task<void> RealClock::wait_for_wall_step() {
  asio::posix::stream_descriptor timer(co_await asio::this_coro::executor);
  const int fd = ::timerfd_create(CLOCK_REALTIME, TFD_NONBLOCK | TFD_CLOEXEC);
  if (fd >= 0) timer.assign(fd);
  itimerspec never{};
  never.it_value.tv_sec = std::numeric_limits<time_t>::max();
  if (fd < 0 ||
      ::timerfd_settime(fd, TFD_TIMER_ABSTIME | TFD_TIMER_CANCEL_ON_SET, &never, nullptr) != 0) {
    // Out of descriptors: have the caller read the clock again soon.
    co_await sleep_for(10s);
    co_return;
  }
  co_await timer.async_wait(asio::posix::stream_descriptor::wait_read, asio::use_awaitable);
}

VirtualClock::VirtualClock(WallTime start) : start_(start) {}

WallTime VirtualClock::wall() const noexcept {
  return start_ +
         std::chrono::duration_cast<std::chrono::microseconds>(now_.time_since_epoch() + skew_);
}

Task<void> VirtualClock::sleep_until(TimePoint when) {
  asio::steady_timer timer(co_await asio::this_coro::executor,
                           asio::steady_timer::time_point::max());
  const auto key = std::pair(when, next_++);
  sleepers_.emplace(key, &timer);
  const ScopeExit remove([&] { sleepers_.erase(key); });
  boost::system::error_code ignored;
  co_await timer.async_wait(error_into(ignored));
  const auto state = co_await asio::this_coro::cancellation_state;
  if (state.cancelled() != asio::cancellation_type::none) {
    throw boost::system::system_error(asio::error::operation_aborted);
  }
}

Task<void> VirtualClock::wait_for_wall_step() {
  Signal stepped(co_await asio::this_coro::executor);
  const auto entry = step_waiters_.insert(step_waiters_.end(), &stepped);
  const ScopeExit remove([&] { step_waiters_.erase(entry); });
  co_await stepped.wait();
}

void VirtualClock::jump_wall(Duration d) {
  skew_ += d;
  for (Signal* waiter : step_waiters_) waiter->notify_all();
}

bool VirtualClock::advance_to_next() {
  if (sleepers_.empty()) return false;
  const auto first = sleepers_.begin();
  now_ = std::max(now_, first->first.first);
  asio::steady_timer* timer = first->second;
  sleepers_.erase(first);
  timer->cancel();
  return true;
}

void VirtualClock::run_until(asio::io_context& io, TimePoint end) {
  for (;;) {
    io.restart();
    while (io.poll() > 0) {
    }
    if (sleepers_.empty() || sleepers_.begin()->first.first > end) break;
    advance_to_next();
  }
  now_ = std::max(now_, end);
}

namespace {

std::string format(WallTime t, bool micros) {
  const auto day = std::chrono::floor<std::chrono::days>(t);
  const std::chrono::year_month_day date(day);
  const auto in_day = t - day;
  const std::chrono::hh_mm_ss clock(std::chrono::floor<std::chrono::seconds>(in_day));
  const std::string fraction =
      micros ? fmt::format(FMT_COMPILE(".{:06}"), (in_day % std::chrono::seconds(1)).count()) : "";
  return fmt::format(FMT_COMPILE("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}{}Z"),
                     static_cast<int>(date.year()), static_cast<unsigned>(date.month()),
                     static_cast<unsigned>(date.day()), clock.hours().count(),
                     clock.minutes().count(), clock.seconds().count(), fraction);
}

// Reads exactly `digits` digits at `pos`, and advances it.
bool read_number(std::string_view text, std::size_t& pos, std::size_t digits, int& out) {
  if (pos + digits > text.size()) return false;
  for (out = 0; digits > 0; --digits, ++pos) {
    if (text[pos] < '0' || text[pos] > '9') return false;
    out = out * 10 + (text[pos] - '0');
  }
  return true;
}

bool read_char(std::string_view text, std::size_t& pos, char c) {
  if (pos >= text.size() || text[pos] != c) return false;
  ++pos;
  return true;
}

// The fraction after the point or comma, in microseconds; further digits are dropped.
bool read_fraction(std::string_view text, std::size_t& pos, int& micros) {
  micros = 0;
  if (pos >= text.size() || (text[pos] != '.' && text[pos] != ',')) return true;
  ++pos;
  int scale = 100'000;
  const std::size_t start = pos;
  for (; pos < text.size() && text[pos] >= '0' && text[pos] <= '9'; ++pos, scale /= 10) {
    micros += (text[pos] - '0') * scale;
  }
  return pos > start;
}

// "Z" or "+hh:mm", as seconds east of UTC. The limits are Go's.
bool read_offset(std::string_view text, std::size_t& pos, int& seconds) {
  seconds = 0;
  if (pos >= text.size()) return false;
  const char sign = text[pos++];
  if (sign == 'Z') return true;
  int hours = 0;
  int minutes = 0;
  if ((sign != '+' && sign != '-') || !read_number(text, pos, 2, hours) ||
      !read_char(text, pos, ':') || !read_number(text, pos, 2, minutes) || hours > 24 ||
      minutes > 60) {
    return false;
  }
  seconds = (hours * 60 + minutes) * 60 * (sign == '-' ? -1 : 1);
  return true;
}

}  // namespace

std::string format_time(WallTime t) { return format(t, false); }
std::string format_micro_time(WallTime t) { return format(t, true); }

Result<WallTime> parse_time(std::string_view text) {
  std::size_t pos = 0;
  int y = 0, mo = 0, d = 0, h = 0, mi = 0, s = 0, micros = 0, offset = 0;
  const bool well_formed =
      read_number(text, pos, 4, y) && read_char(text, pos, '-') && read_number(text, pos, 2, mo) &&
      read_char(text, pos, '-') && read_number(text, pos, 2, d) && read_char(text, pos, 'T') &&
      read_number(text, pos, text.find(':') == pos + 1 ? 1 : 2, h) && read_char(text, pos, ':') &&
      read_number(text, pos, 2, mi) && read_char(text, pos, ':') && read_number(text, pos, 2, s) &&
      read_fraction(text, pos, micros) && read_offset(text, pos, offset) && pos == text.size();
  const std::chrono::year_month_day date{std::chrono::year(y),
                                         std::chrono::month(static_cast<unsigned>(mo)),
                                         std::chrono::day(static_cast<unsigned>(d))};
  if (!well_formed || !date.ok() || h > 23 || mi > 59 || s > 59) {
    return Error{Code::bad_request, "not an RFC 3339 time: \"" + std::string(text) + "\""};
  }
  return WallTime(std::chrono::sys_days(date)) + std::chrono::hours(h) + std::chrono::minutes(mi) +
         std::chrono::seconds(s - offset) + std::chrono::microseconds(micros);
}

}  // namespace skiff
