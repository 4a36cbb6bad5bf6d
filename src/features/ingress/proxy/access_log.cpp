#include "proxy/access_log.hpp"

#include <fmt/format.h>
#include <unistd.h>

namespace skiff::ingress {
namespace {

constexpr std::size_t kBatch = 16 * 1024;
constexpr Duration kMax = 500ms;  // that a line waits

std::string or_dash(std::string text) { return text.empty() ? "-" : std::move(text); }

}  // namespace

std::string escaped(std::string_view text) {
  std::string out;
  out.reserve(text.size());
  for (const char c : text) {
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

void AccessLog::add(const AccessLogEntry& v) {
  if (!fd_) return;
  const double seconds = std::chrono::duration<double>(env_.clock->now() - v.begun).count();
  lines_ += fmt::format("{} - - [{}] \"{} {} HTTP/{}\" {} {} \"{}\" \"{}\" {:.3f} {} {} {}\n",
                        or_dash(v.peer), format_time(env_.clock->wall()), escaped(v.method),
                        escaped(v.target),
                        v.minor_version > 1 ? "2" : fmt::format("1.{}", v.minor_version), v.status,
                        v.bytes, or_dash(escaped(v.referrer)), or_dash(escaped(v.agent)), seconds,
                        or_dash(escaped(v.host)), or_dash(v.route), or_dash(v.endpoint));
  if (lines_.size() >= kBatch) {
    flush();
  } else {
    something_.notify_all();
  }
}

Task<void> AccessLog::run() {
  for (;;) {
    while (lines_.empty()) co_await something_.wait();
    co_await env_.clock->sleep_for(kMax);
    flush();
  }
}

// A full disk costs lines, not requests.
void AccessLog::flush() {
  if (fd_ && !lines_.empty()) {
    [[maybe_unused]] const ssize_t written = ::write(fd_.get(), lines_.data(), lines_.size());
  }
  lines_.clear();
}

}  // namespace skiff::ingress
