#include "proxy/access_log.hpp"

#include <fmt/format.h>
#include <unistd.h>

namespace skiff::ingress {
namespace {

constexpr std::size_t kBatchBytes = 16 * 1024;
constexpr Duration kMaxDelay = 500ms;
constexpr std::size_t kMaxLoggedFieldBytes = 2048;

std::string or_dash(std::string text) { return text.empty() ? "-" : std::move(text); }

}  // namespace

std::string escape_for_log(std::string_view text) {
  std::string out;
  out.reserve(std::min(text.size(), kMaxLoggedFieldBytes));
  for (const char c : text) {
    if (out.size() >= kMaxLoggedFieldBytes) return out + "...";
    if (c == '"' || c == '\\' || c < ' ' || c == '\x7f') {
      out += fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
    } else {
      out += c;
    }
  }
  return out;
}

AccessLog::~AccessLog() { flush(); }

void AccessLog::write_to(int fd) {
  flush();
  fd_.reset(fd);
}

void AccessLog::add(const AccessLogEntry& entry) {
  if (!fd_) return;
  const double seconds =
      std::chrono::duration<double>(env_.clock->now() - entry.started_at).count();
  lines_ += fmt::format(
      "{} - - [{}] \"{} {} HTTP/{}\" {} {} \"{}\" \"{}\" {:.3f} {} {} {}\n", or_dash(entry.peer),
      format_time(env_.clock->wall()), escape_for_log(entry.method), escape_for_log(entry.target),
      entry.minor_version > 1 ? "2" : fmt::format("1.{}", entry.minor_version), entry.status,
      entry.bytes, or_dash(escape_for_log(entry.referrer)), or_dash(escape_for_log(entry.agent)),
      seconds, or_dash(escape_for_log(entry.host)), or_dash(entry.route), or_dash(entry.endpoint));
  if (lines_.size() >= kBatchBytes) {
    flush();
  } else {
    has_lines_.notify_all();
  }
}

Task<void> AccessLog::run() {
  for (;;) {
    while (lines_.empty()) co_await has_lines_.wait();
    co_await env_.clock->sleep_for(kMaxDelay);
    flush();
  }
}

// Write errors are ignored, so that a full disk does not fail requests.
void AccessLog::flush() {
  if (fd_ && !lines_.empty()) {
    [[maybe_unused]] const ssize_t written = ::write(fd_.get(), lines_.data(), lines_.size());
  }
  lines_.clear();
}

}  // namespace skiff::ingress
