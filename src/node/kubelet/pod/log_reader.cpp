#include "pod/log_reader.hpp"

#include <fcntl.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <unistd.h>

#include <boost/asio/posix/stream_descriptor.hpp>
#include <filesystem>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

// A stream that is not read holds several of these, in the kubelet and in the API server.
constexpr std::size_t kChunk = 16 << 10;

struct Line {
  std::string_view time;
  bool partial = false;
  std::string_view text;  // without the newline
};

std::optional<Line> parse(std::string_view raw) {
  const std::size_t a = raw.find(' ');
  const std::size_t b = a == std::string_view::npos ? a : raw.find(' ', a + 1);
  const std::size_t c = b == std::string_view::npos ? b : raw.find(' ', b + 1);
  if (c == std::string_view::npos) return std::nullopt;
  return Line{raw.substr(0, a), raw[b + 1] == 'P', raw.substr(c + 1)};
}

// With nine decimals, so that the lines of a log align. Runtimes may omit trailing zeros.
std::string fixed_width_time(std::string_view time) {
  constexpr std::size_t kSecondsEnd = 19, kDecimalsEnd = 29;
  const std::size_t zone = time.find_first_of("Z+-", kSecondsEnd);
  std::string out(time);
  if (zone < kDecimalsEnd)
    out.insert(zone, std::string_view(".000000000").substr(zone - kSecondsEnd));
  return out;
}

// Formats raw log bytes according to the request's options.
class Formatter {
 public:
  explicit Formatter(LogOptions options) : options_(options) {}

  // Appends to `out`; false when a limit is reached.
  bool feed(std::string_view bytes, std::string& out) {
    pending_.append(bytes);
    std::size_t start = 0;
    for (std::size_t end = pending_.find('\n'); end != std::string::npos && !limit_reached();
         end = pending_.find('\n', start)) {
      emit(std::string_view(pending_).substr(start, end - start), out);
      start = end + 1;
    }
    pending_.erase(0, start);
    return !limit_reached();
  }

 private:
  bool limit_reached() const {
    // A tail that does not follow also ends while the container keeps writing.
    return (options_.limit_bytes && written_ >= *options_.limit_bytes) ||
           (options_.tail_lines && !options_.follow && lines_ >= *options_.tail_lines);
  }

  bool is_selected(const Line& line) {
    if (!options_.since || since_reached_) return true;
    const auto time = parse_time(line.time);
    since_reached_ = time && *time >= *options_.since;
    return since_reached_;
  }

  void emit(std::string_view raw, std::string& out) {
    const auto line = parse(raw);
    if (!line || !is_selected(*line)) return;
    const std::size_t before = out.size();
    if (options_.timestamps && !in_partial_) out.append(fixed_width_time(line->time)).append(" ");
    out.append(line->text);
    if (!line->partial) out += '\n';
    in_partial_ = line->partial;
    written_ += static_cast<std::int64_t>(out.size() - before);
    ++lines_;
    if (options_.limit_bytes && written_ > *options_.limit_bytes)
      out.resize(out.size() - static_cast<std::size_t>(written_ - *options_.limit_bytes));
  }

  LogOptions options_;
  std::string pending_;
  std::int64_t written_ = 0, lines_ = 0;
  bool since_reached_ = false;
  bool in_partial_ = false;
};

// Rotated files of `path` ("0.log.20261123-181548"), oldest first, then `path` itself.
std::vector<std::string> files_of(const std::string& path) {
  std::vector<std::string> out;
  const fs::path directory = fs::path(path).parent_path();
  const std::string prefix = fs::path(path).filename().string() + ".";
  for (const std::string& name : files::list_or_empty(directory)) {
    const bool temporary = name.find(".gz") != name.npos || name.find(".tmp") != name.npos;
    if (name.starts_with(prefix) && !temporary) out.push_back(directory / name);
  }
  out.push_back(path);
  return out;
}

// Where the last `lines` full lines of a file begin.
std::int64_t tail_offset(int fd, std::int64_t lines) {
  struct stat st {};
  if (::fstat(fd, &st) != 0 || lines <= 0) return st.st_size;
  std::string buffer(kChunk, '\0');
  std::int64_t pos = st.st_size;
  std::int64_t seen = 0;
  while (pos > 0) {
    const auto n = static_cast<std::size_t>(std::min<std::int64_t>(pos, kChunk));
    pos -= static_cast<std::int64_t>(n);
    if (::pread(fd, buffer.data(), n, pos) != static_cast<ssize_t>(n)) return 0;
    for (std::size_t i = n; i-- > 0;) {
      const bool last_byte = pos + static_cast<std::int64_t>(i) == st.st_size - 1;
      if (buffer[i] == '\n' && !last_byte && ++seen == lines) {
        return pos + static_cast<std::int64_t>(i) + 1;
      }
    }
  }
  return 0;
}

// Waits for writes to, or renames in, the log's directory.
class DirectoryWatch {
 public:
  explicit DirectoryWatch(const Executor& executor) : descriptor_(executor) {}
  // Does nothing if the host is out of inotify instances, which pods use too.
  void add(const std::string& directory) {
    const int fd = ::inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    if (fd < 0) return;
    descriptor_.assign(fd);
    ::inotify_add_watch(fd, directory.c_str(), IN_MODIFY | IN_CREATE | IN_MOVED_TO);
  }
  Task<void> wait(Clock* clock, Duration limit) {
    if (!descriptor_.is_open()) return clock->sleep_for(limit);
    return race(next_event(), clock->sleep_for(limit));
  }

 private:
  Task<void> next_event() {
    boost::system::error_code ec;
    co_await descriptor_.async_wait(asio::posix::stream_descriptor::wait_read, error_into(ec));
    char buffer[4096];
    while (::read(descriptor_.native_handle(), buffer, sizeof buffer) > 0) {
    }
  }

  asio::posix::stream_descriptor descriptor_;
};

bool was_rotated(int fd, const std::string& path) {
  struct stat open_file {};
  struct stat named {};
  if (::fstat(fd, &open_file) != 0 || ::stat(path.c_str(), &named) != 0) return false;
  return open_file.st_ino != named.st_ino || open_file.st_dev != named.st_dev;
}

}  // namespace

std::string log_tail(const std::string& path, std::size_t lines, std::size_t bytes) {
  const UniqueFd fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (fd.get() < 0) return "";
  std::int64_t offset = tail_offset(fd.get(), static_cast<std::int64_t>(lines));
  Formatter formatter(LogOptions{});
  std::string out;
  std::string buffer(kChunk, '\0');
  for (;;) {
    const ssize_t n = ::pread(fd.get(), buffer.data(), buffer.size(), offset);
    if (n <= 0) break;
    offset += n;
    formatter.feed(std::string_view(buffer).substr(0, static_cast<std::size_t>(n)), out);
    if (out.size() > 2 * bytes) out.erase(0, out.size() - bytes);
  }
  if (out.size() > bytes) out.erase(0, out.size() - bytes);
  return out;
}

Task<Result<void>> read_log(Env env, std::string path, LogOptions options,
                            std::function<bool()> running,
                            std::function<Task<bool>(std::string)> write) {
  std::vector<std::string> files = files_of(path);
  DirectoryWatch watch(env.executor);
  if (options.follow) watch.add(fs::path(path).parent_path());
  Formatter formatter(options);
  std::string buffer(kChunk, '\0');
  // A tail is taken from the newest file alone, as upstream does.
  if (options.tail_lines) files.erase(files.begin(), files.end() - 1);
  for (std::size_t i = 0; i < files.size();) {
    UniqueFd fd(::open(files[i].c_str(), O_RDONLY | O_CLOEXEC));
    const bool newest = i + 1 == files.size();
    if (fd.get() < 0 && (!newest || !options.follow)) {
      ++i;
      continue;
    }
    std::int64_t offset = options.tail_lines && newest && fd.get() >= 0
                              ? tail_offset(fd.get(), *options.tail_lines)
                              : 0;
    options.tail_lines.reset();
    for (;;) {
      // Both are checked first, so that the final output in this file is read.
      const bool alive = running();
      const bool rotated = newest && options.follow && was_rotated(fd.get(), path);
      const ssize_t n = fd.get() < 0 ? 0 : ::pread(fd.get(), buffer.data(), buffer.size(), offset);
      if (n < 0) co_return errno_error(errno, "read " + files[i]);
      if (n > 0) {
        offset += n;
        std::string out;
        out.reserve(static_cast<std::size_t>(n));
        const bool more =
            formatter.feed(std::string_view(buffer).substr(0, static_cast<std::size_t>(n)), out);
        if (out.empty()) {
          co_await yield();  // `since` can skip all of a log
        } else if (!co_await write(std::move(out))) {
          co_return Result<void>();
        }
        if (!more) co_return Result<void>();
        continue;
      }
      if (!newest || !options.follow || (!alive && !rotated)) break;
      if (fd.get() < 0 || rotated) {
        fd = UniqueFd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
        offset = 0;
        if (fd.get() >= 0) continue;
      }
      // A container exit causes no log event, so poll as well.
      co_await watch.wait(env.clock, 1s);
    }
    ++i;
  }
  co_return Result<void>();
}

}  // namespace skiff::kubelet
