#include "server/node_logs.hpp"

#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <set>

#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/c_string.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/body_guard.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/lib/linux/system.hpp"

namespace skiff::kubelet {
namespace {

constexpr std::size_t kMaxQueryServices = 4;
constexpr int kMaxJournalLines = 100'000;
constexpr Duration kJournalTimeout = 30s;
constexpr Duration kLogFileTimeout = 10s;  // a part of /var/log can be a network mount
constexpr std::size_t kLogChunkBytes = 256 << 10;

// A file, or else text.
struct NodeLog {
  UniqueFd file;  // O_PATH, because closing a file that is open for reading can block
  std::uint64_t size = 0;
  std::string text;
  const char* content_type = "text/plain; charset=utf-8";
};

// The format of Go's file server, which clients parse.
std::string directory_listing(int directory) {
  std::set<std::string> names;
  std::error_code ec;
  const std::string path = fmt::format("/proc/self/fd/{}", directory);
  for (const auto& entry : std::filesystem::directory_iterator(path, ec)) {
    const bool is_subdirectory = std::filesystem::is_directory(entry.symlink_status(ec));
    names.insert(http::percent_encode(entry.path().filename().string()) +
                 (is_subdirectory ? "/" : ""));
  }
  std::string out = "<!doctype html>\n<pre>\n";
  for (const std::string& name : names) out += "<a href=\"" + name + "\">" + name + "</a>\n";
  return out + "</pre>\n";
}

// Shorter than `count` at the end of the file.
Result<std::string> read_log_chunk(const NodeLog& log, std::uint64_t offset, std::size_t count) {
  const std::string path = fmt::format("/proc/self/fd/{}", log.file.get());
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return errno_error(errno, "failed to open the log");
  return files::read_at(file.get(), offset, count, "the log");
}

Result<NodeLog> open_node_log(const std::string& root, const std::string& path) {
  SKIFF_TRY(const CString name, CString::from(path, "the path"));
  const UniqueFd top(::open(root.c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
  if (!top) return errno_error(errno, root);
  // O_PATH, because opening a FIFO blocks and opening a device has side effects.
  const int fd = sys::real_system().open_at(top.get(), name.c_str(), O_PATH, 0,
                                            RESOLVE_BENEATH | RESOLVE_NO_MAGICLINKS);
  UniqueFd found(fd);
  struct stat status {};
  if (!found || ::fstat(fd, &status) != 0) return errno_error(found ? errno : -fd, path);
  NodeLog out;
  if (S_ISDIR(status.st_mode)) {
    out.text = directory_listing(fd);
    out.content_type = "text/html; charset=utf-8";
    return out;
  }
  if (!S_ISREG(status.st_mode)) return invalid(path + ": not a regular file");
  out.file = std::move(found);
  if (const auto readable = read_log_chunk(out, 0, 0); !readable) {
    return annotate(readable.error(), path);
  }
  out.size = static_cast<std::uint64_t>(status.st_size);
  return out;
}

// Translates the filters of a log query to arguments of journalctl.
Result<std::vector<std::string>> journal_filters(const http::Query& query) {
  std::vector<std::string> out;
  for (const auto& [name, value] : query) {
    if (name == "query" || value.empty()) continue;
    if (value.size() > 1024 || value.find('\0') != std::string::npos) {
      return invalid(name + ": expected at most 1024 characters, without NUL");
    }
    const std::optional<int> number = parse_integer<int>(value);
    if (name == "sinceTime" || name == "untilTime") {
      const Result<WallTime> time = parse_time(value);
      if (!time) return invalid(name + ": expected an RFC 3339 time");
      const auto seconds = std::chrono::floor<std::chrono::seconds>(time->time_since_epoch());
      out.push_back(fmt::format("--{}=@{}", name.substr(0, 5), seconds.count()));
    } else if (name == "tailLines") {
      if (!number || *number < 0 || *number > kMaxJournalLines) {
        return invalid("tailLines: expected a number from 0 to 100000");
      }
      out.push_back(fmt::format("--lines={}", *number));
    } else if (name == "boot") {
      if (!number || *number > 0) return invalid("boot: expected 0 or a negative number");
      out.push_back(fmt::format("--boot={}", *number));
    } else if (name == "pattern") {
      out.push_back("--grep=" + value);
    } else if (name != "timeout") {  // which kubectl adds to every request
      return invalid("unknown log query parameter: " + name);
    }
  }
  return out;
}

Result<std::string> read_journal(const std::vector<std::string_view>& services,
                                 const std::vector<std::string>& filters) {
  sys::Program program{.timeout = kJournalTimeout, .max_output_bytes = 16U << 20U};
  program.argv = {"journalctl", "--utc", "--no-pager", "--quiet", "--output=short-precise"};
  if (std::ranges::none_of(filters, [](const auto& f) { return f.starts_with("--boot="); })) {
    program.argv.emplace_back("--boot=0");
  }
  for (const std::string_view service : services) {
    program.argv.push_back("--unit=" + std::string(service));
    if (service == "kubelet") program.argv.emplace_back("--unit=skiff");
  }
  program.argv.insert(program.argv.end(), filters.begin(), filters.end());
  Result<sys::ProgramResult> result = sys::run_program(program);
  if (!result && result.error().code == Code::too_large) {
    return invalid("the log is larger than 16 MiB; set tailLines or sinceTime");
  }
  if (!result) return result.error();
  // With --grep, the exit code is also 1 if nothing matches.
  if (result->status != 0 && !result->errors.empty()) {
    return invalid("journalctl: " + result->errors);
  }
  return std::move(result->output);
}

Result<NodeLog> query_node_log(const std::string& root, const http::Query& query) {
  const std::vector<std::string_view> names = query.all("query");
  SKIFF_TRY(const std::vector<std::string> filters, journal_filters(query));
  const bool plain = names.size() == 1 && filters.empty();
  if (names.size() > kMaxQueryServices) return invalid("query: expected at most 4 services");
  for (const std::string_view name : names) {
    if (name.find('/') != std::string_view::npos) {
      if (!plain) return invalid("query: a file cannot be combined with other parameters");
      return open_node_log(root, "./" + std::string(name));
    }
    const auto allowed = [](unsigned char c) {
      return std::isalnum(c) != 0 || std::string_view("-_.:@").find(char(c)) != std::string::npos;
    };
    if (name.empty() || name.size() > 256 || !std::ranges::all_of(name, allowed)) {
      return invalid("query: expected the name of a service, or a path with a slash");
    }
  }
  Result<std::string> journal = read_journal(names, filters);
  if (!plain || (journal && !journal->empty())) {
    SKIFF_TRY(std::string text, std::move(journal));
    return NodeLog{.text = std::move(text)};
  }
  const std::string name(names[0]);
  for (const std::string& path : {name, name + ".log", name + "/" + name + ".log"}) {
    Result<NodeLog> log = open_node_log(root, "./" + path);
    if (log && log->file) return log;
  }
  if (!journal && journal.error().code != Code::not_found) return journal.error();
  return Error{Code::not_found, "neither the journal nor " + root + " has a log of " + name};
}

}  // namespace

Task<void> serve_node_log(Env env, std::string root, bool allow_query, const http::Request* request,
                          http::Exchange* exchange) {
  const bool query = request->query.find("query") != nullptr;
  if (root.empty() || (query && !allow_query)) {
    const std::string field = root.empty() ? "enableSystemLogHandler" : "enableSystemLogQuery";
    exchange->respond(http::Response::text(405, "the kubelet's " + field + " is false\n"));
    co_return;
  }
  const std::string path = "." + request->path.substr(std::string_view("/logs").size());
  auto open = [=, parameters = request->query]() -> Result<std::shared_ptr<NodeLog>> {
    SKIFF_TRY(NodeLog found, query ? query_node_log(root, parameters) : open_node_log(root, path));
    return std::make_shared<NodeLog>(std::move(found));
  };
  IsolatedCalls calls(env);
  const Result<std::shared_ptr<NodeLog>> opened = co_await calls.run(
      "open", query ? kJournalTimeout + kLogFileTimeout : kLogFileTimeout, std::move(open));
  if (!opened) {
    const Code code = opened.error().code;
    const int status = code == Code::not_found ? 404
                       : code == Code::timeout ? 504
                       : query                 ? 400
                                               : 403;
    exchange->respond(http::Response::text(status, opened.error().message + "\n"));
    co_return;
  }
  const std::shared_ptr<NodeLog>& log = *opened;
  if (!log->file) {
    exchange->respond(http::Response::make(200, log->content_type, {std::move(log->text)}));
    co_return;
  }
  if (!co_await exchange->start(http::Response::make(200, log->content_type, {}))) co_return;
  const http::AbortIfCanceled guard(*exchange);
  for (std::uint64_t offset = 0; offset < log->size;) {
    Result<std::string> chunk = co_await calls.run("read", kLogFileTimeout, [log, offset] {
      return read_log_chunk(*log, offset, std::min(clamp_size(log->size - offset), kLogChunkBytes));
    });
    if (!chunk) exchange->abort();
    if (!chunk || chunk->empty()) break;
    offset += chunk->size();
    if (!co_await exchange->write({std::move(*chunk)})) break;
  }
}

}  // namespace skiff::kubelet
