#include "hang_detector.hpp"

#include <unistd.h>

#include <algorithm>

#include "messages.hpp"
#include "peer.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::serving {
namespace {

// The first follows each heartbeat, and the two timers drift. So two periods can pass without one.
constexpr int kNormalSilentPeriods = 2;
constexpr int kMaxSilentPeriods = 1min / kHeartbeatPeriod;
constexpr Duration kMaxSilentCpuTime = 5s;
constexpr int kMessagesUntilSettled = 2;  // the first may have been under way already

}  // namespace

ProcessUsage read_usage(pid_t pid, int control) {
  constexpr std::size_t kState = 0, kUserTicks = 11, kSystemTicks = 12;  // after the name
  const std::string tasks = fmt::format("/proc/{}/task/", pid);
  const std::vector<std::string> threads = files::list_or_empty(tasks);
  ProcessUsage out{.is_idle = !threads.empty()};
  for (const std::string& thread : threads) {
    const std::string stat = files::read_or_empty(tasks + thread + "/stat");
    const auto fields = split_nonempty(std::string_view(stat).substr(stat.rfind(')') + 1), " ");
    if (fields.size() <= kSystemTicks) return {};
    out.is_idle = out.is_idle && fields[kState] != "R" && fields[kState] != "D";
    if (thread != fmt::to_string(pid)) continue;
    const std::int64_t ticks = parse_integer<std::int64_t>(fields[kUserTicks]).value_or(0) +
                               parse_integer<std::int64_t>(fields[kSystemTicks]).value_or(0);
    out.cpu_time = Duration(1s) / ::sysconf(_SC_CLK_TCK) * ticks;
  }
  // Last, because it may have just caught up and gone to sleep.
  out.is_idle = out.is_idle && !wait_readable(control, 0);
  return out;
}

void HangDetector::message_received() {
  silent_periods_ = 0;
  cpu_time_when_silent_.reset();
  messages_since_sent_ = std::min(messages_since_sent_ + 1, kMessagesUntilSettled);
}

bool HangDetector::is_hung(const std::function<ProcessUsage()>& usage) {
  if (++silent_periods_ <= kNormalSilentPeriods) return false;
  if (silent_periods_ > kMaxSilentPeriods) return true;
  const ProcessUsage now = usage();
  // After a pause, the node may run before the process does. So one look is not enough.
  if (!cpu_time_when_silent_) {
    cpu_time_when_silent_ = now.cpu_time;
    return false;
  }
  return now.is_idle || (messages_since_sent_ == kMessagesUntilSettled &&
                         now.cpu_time - *cpu_time_when_silent_ >= kMaxSilentCpuTime);
}

}  // namespace skiff::serving
