#include "proxy/access_log.hpp"

#include <fmt/compile.h>
#include <fmt/format.h>

#include <algorithm>
#include <atomic>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::ingress {
namespace {

constexpr std::size_t kBatchBytes = 64 * 1024;
constexpr std::size_t kMaxQueuedBytes = 4U << 20U;
constexpr Duration kMaxDelay = 500ms;
constexpr std::size_t kMaxLoggedFieldBytes = 2048;

std::string_view or_dash(std::string_view text) { return text.empty() ? "-" : text; }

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

// Belongs to the writing thread, except for the atomic members. That thread also logs the losses,
// because standard error may be on the same disk.
struct AccessLog::File {
  UniqueFd fd;
  bool failing = false;
  std::atomic<std::size_t> queued = 0;   // bytes
  std::atomic<std::size_t> dropped = 0;  // lines that are not reported yet

  void drop(std::string_view lines) {
    dropped += static_cast<std::size_t>(std::ranges::count(lines, '\n'));
  }

  void write(std::string_view lines) {
    const Result<void> written =
        fd ? files::write_all(fd.get(), lines, "the ingress access log") : Result<void>();
    if (!written) drop(lines);
    if (!written && !failing)
      log::error("ingress", "dropping lines of the access log", {{"error", written.error()}});
    failing = !written;
    if ((queued -= lines.size()) > 0 || failing || dropped == 0) return;
    log::warn("ingress", "the access log is incomplete because its disk was too slow or failed",
              {{"dropped_lines", dropped.exchange(0)}});
  }
};

AccessLog::~AccessLog() { flush(); }

void AccessLog::write_to(int fd, BlockingPool& writer) {
  flush();
  if (fd < 0) return writer.post([file = std::exchange(file_, nullptr)] {});  // closing may block
  if (!file_) file_ = std::make_shared<File>();
  writer_ = &writer;
  writer_->post([file = file_, fd] { file->fd.reset(fd); });
}

void AccessLog::add(const AccessLogEntry& entry) {
  static constexpr std::string_view kVersions[] = {"1.0", "1.1", "2.0"};
  if (!file_) return;
  const auto millis =
      std::chrono::round<std::chrono::milliseconds>(env_.clock->now() - entry.started_at).count();
  if (const auto now = std::chrono::floor<std::chrono::seconds>(env_.clock->wall());
      now != stamp_second_ || stamp_.empty()) {
    stamp_second_ = now;
    stamp_ = format_time(now);
  }
  fmt::memory_buffer line;
  fmt::format_to(
      fmt::appender(line),
      FMT_COMPILE("{} - - [{}] \"{} {} HTTP/{}\" {} {} \"{}\" \"{}\" {}.{:03} {} {} {}\n"),
      or_dash(entry.peer), stamp_, escape_for_log(entry.method), escape_for_log(entry.target),
      kVersions[static_cast<std::size_t>(entry.version)], entry.status, entry.bytes,
      or_dash(escape_for_log(entry.referrer)), or_dash(escape_for_log(entry.agent)), millis / 1000,
      millis % 1000, or_dash(escape_for_log(entry.host)), or_dash(entry.route),
      or_dash(entry.endpoint));
  lines_.append(line.data(), line.size());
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

void AccessLog::flush() {
  if (lines_.empty()) return;
  std::string lines = std::exchange(lines_, {});
  if (file_->queued + lines.size() > kMaxQueuedBytes) return file_->drop(lines);
  file_->queued += lines.size();
  lines.shrink_to_fit();
  writer_->post([file = file_, lines = std::move(lines)] { file->write(lines); });
}

}  // namespace skiff::ingress
