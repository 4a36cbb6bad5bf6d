#include "skiff/features/diagnostics/crash_log.hpp"

#include <algorithm>

#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::diagnostics {
namespace {

constexpr std::size_t kMaxCrashLogs = 5;
constexpr int kCrashLogLines = 5;
constexpr int kCrashLogBytes = 64 * 1024;
constexpr std::size_t kMaxLogLineBytes = 300;
constexpr Duration kCrashLogTimeout = 3s;

// Removes the control sequences of ECMA-48: ESC, "[", parameters, and a final byte.
std::string without_colors(std::string_view line) {
  std::string out;
  for (std::size_t at; (at = line.find("\x1b[")) != std::string_view::npos;) {
    out += line.substr(0, at);
    line.remove_prefix(at + 2);
    const auto last = std::ranges::find_if(line, [](char c) { return c >= '@' && c <= '~'; });
    line.remove_prefix(std::min<std::size_t>(line.size(), last - line.begin() + 1));
  }
  return out += line;
}

Task<Result<void>> read_each_log(client::HttpClient* client, std::vector<CrashLog*> logs) {
  for (CrashLog* log : logs) {
    http::ClientRequest request;
    request.url = fmt::format("{}/log?container={}&previous={}&tailLines={}&limitBytes={}",
                              client::path_of(client::resources::kPods.at(log->pod)),
                              http::percent_encode(log->container), log->previous, kCrashLogLines,
                              kCrashLogBytes);
    const Result<http::ClientResponse> response = co_await client->request(std::move(request));
    if (response && response->status == 200) log->lines = printable_lines(response->body);
  }
  co_return Result<void>();
}

}  // namespace

std::vector<std::string> printable_lines(std::string_view text) {
  std::vector<std::string> out;
  for (const std::string_view raw : split(text, '\n')) {
    std::string line = cmdutil::one_line(without_colors(raw));
    line.erase(line.find_last_not_of(' ') + 1);
    if (line.size() > kMaxLogLineBytes) {
      std::size_t end = kMaxLogLineBytes;
      while (end > 0 && (line[end] & 0xc0) == 0x80) --end;  // within a character
      line.replace(end, std::string::npos, "...");
    }
    if (!api::is_utf8(line)) {
      std::ranges::replace_if(
          line, [](char c) { return (c & 0x80) != 0; }, '?');
    }
    if (!line.empty()) out.push_back(std::move(line));
  }
  return out;
}

Task<void> read_crash_logs(Env env, client::HttpClient* client, std::vector<CrashLog*> logs) {
  logs.resize(std::min(logs.size(), kMaxCrashLogs));
  // A kubelet that does not answer must not hold up the diagnosis.
  (void)co_await with_timeout(*env.clock, kCrashLogTimeout, "read logs",
                              read_each_log(client, std::move(logs)));
}

}  // namespace skiff::diagnostics
