// Structured logging.
#include "skiff/lib/base/log.hpp"

#include <unistd.h>

#include <atomic>

#include "log_output.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/lib/base/thread_mutex.hpp"

namespace skiff::log {
namespace {

std::atomic<Level> g_level{Level::info};
std::atomic<const Clock*> g_clock{nullptr};

struct Sink {
  ThreadMutex mutex;
  std::function<void(std::string_view)> function SKIFF_GUARDED_BY(mutex);
};
Sink& sink() {
  static Sink instance;
  return instance;
}

void append_value(std::string& line, std::string_view value) {
  const bool plain = !value.empty() && value.find_first_of(" \"=\n\t\\") == std::string_view::npos;
  if (plain) {
    line += value;
    return;
  }
  line += '"';
  for (const char c : value) {
    if (c == '"' || c == '\\') line += '\\';
    if (c == '\n') {
      line += "\\n";
    } else {
      line += c;
    }
  }
  line += '"';
}

std::string_view name_of(Level level) {
  switch (level) {
    case Level::debug:
      return "DEBUG";
    case Level::info:
      return "INFO ";
    case Level::warn:
      return "WARN ";
    default:
      return "ERROR";
  }
}

}  // namespace

void set_level(Level level) noexcept { g_level = level; }

Result<Level> parse_level(std::string_view text) {
  if (text == "debug") return Level::debug;
  if (text == "info") return Level::info;
  if (text == "warn") return Level::warn;
  if (text == "error") return Level::error;
  if (text == "off") return Level::off;
  return Error{Code::bad_request, "unknown log level \"" + std::string(text) +
                                      "\": use debug, info, warn, error or off"};
}

void set_sink(std::function<void(std::string_view)> function) {
  Sink& target = sink();
  const ThreadLock lock(target.mutex);
  target.function = std::move(function);
}

void set_clock(const Clock* clock) noexcept { g_clock = clock; }

bool enabled(Level level) noexcept { return level >= g_level.load(std::memory_order_relaxed); }

std::string format_line(WallTime time, Level level, std::string_view component,
                        std::string_view message, Fields fields) {
  std::string line = format_micro_time(time);
  line += ' ';
  line += name_of(level);
  line += ' ';
  line += component;
  line += ": ";
  line += message;
  for (const Field& field : fields) {
    line += ' ';
    line += field.key;
    line += '=';
    append_value(line, field.value);
  }
  return escape_controls(line);  // values come from API objects and clients
}

void write_line(std::string_view line) { (void)files::write_all(STDERR_FILENO, line, "the log"); }

void write(Level level, std::string_view component, std::string_view message, Fields fields) {
  const Clock* clock = g_clock.load();
  const WallTime time = clock != nullptr ? clock->wall() : RealClock().wall();
  std::string line = format_line(time, level, component, message, fields);
  Sink& target = sink();
  {
    const ThreadLock lock(target.mutex);
    if (target.function) return target.function(line);
  }
  line += '\n';
  if (try_queue(line)) return;
  const ThreadLock lock(target.mutex);  // a pipe takes a long line in parts
  write_line(line);
}

}  // namespace skiff::log
