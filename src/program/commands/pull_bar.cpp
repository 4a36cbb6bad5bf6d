#include "pull_bar.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/terminal.hpp"

namespace skiff::commands {
namespace {

constexpr Duration kRefreshInterval = 200ms;

// Erases the line when the pull has ended.
class ProgressLine {
 public:
  ProgressLine() = default;
  ProgressLine(const ProgressLine&) = delete;
  ProgressLine& operator=(const ProgressLine&) = delete;
  ~ProgressLine() {
    if (drawn_) write_unescaped(stderr, "\r\x1b[K");
  }
  void draw(const runtime::PullProgress& progress) {
    write_unescaped(stderr, "\r" + pull_bar(progress) + "\x1b[K");
    drawn_ = true;
  }

 private:
  bool drawn_ = false;
};

}  // namespace

std::string pull_bar(const runtime::PullProgress& progress) {
  constexpr std::size_t kWidth = 40;
  if (progress.total == 0) return "contacting the registry";
  const std::uint64_t done = std::min(progress.done, progress.total);
  const auto filled = static_cast<std::size_t>(static_cast<double>(done) /
                                               static_cast<double>(progress.total) * kWidth);
  return fmt::format("[{}{}] {:.1f}/{:.1f} MB", std::string(filled, '#'),
                     std::string(kWidth - filled, ' '), static_cast<double>(done) / 1e6,
                     static_cast<double>(progress.total) / 1e6);
}

Task<void> show_pull_progress(Env env, const runtime::ImageStore* store) {
  ProgressLine line;
  const bool terminal = ::isatty(STDERR_FILENO) == 1;
  for (;;) {
    co_await env.clock->sleep_for(kRefreshInterval);
    const auto pulls = terminal ? store->pulls() : std::vector<runtime::PullProgress>();
    if (!pulls.empty()) line.draw(pulls.front());
  }
}

Task<void> show_pull_progress(Env env, http::Client* http, http::ClientRequest pulls,
                              std::string ref) {
  ProgressLine line;
  const bool terminal = ::isatty(STDERR_FILENO) == 1;
  for (;;) {
    co_await env.clock->sleep_for(kRefreshInterval);
    if (!terminal) continue;
    const auto response = co_await http->request(pulls);
    if (!response) continue;
    const auto document = api::parse_record<api::ItemList<runtime::PullProgress>>(response->body);
    if (!document) continue;
    const auto pull = std::ranges::find(document->items, ref, &runtime::PullProgress::ref);
    if (pull != document->items.end()) line.draw(*pull);
  }
}

}  // namespace skiff::commands
