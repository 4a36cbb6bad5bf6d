#include "skiff/lib/base/log_queue.hpp"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>

#include "skiff/lib/base/crash_report.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace log_queue_test {

using namespace skiff;

namespace {

std::string read_to_end(const UniqueFd& fd) {
  std::string text;
  char buffer[4096];
  for (ssize_t n = 0; (n = ::read(fd.get(), buffer, sizeof buffer)) > 0;)
    text.append(buffer, static_cast<std::size_t>(n));
  return text;
}

// A child logs `count` numbered lines to a pipe that is read only afterwards, and then calls `end`.
std::string log_of(int count, void (*end)()) {
  int output[2], logged[2];
  REQUIRE((::pipe(output) == 0 && ::pipe(logged) == 0));
  REQUIRE(::fcntl(output[0], F_SETPIPE_SZ, 4096) > 0);
  const pid_t child = ::fork();
  if (child == 0) {
    ::signal(SIGALRM, SIG_DFL);
    ::alarm(60);  // if it waits for the pipe
    ::dup2(output[1], STDERR_FILENO);
    log::set_level(log::Level::info);
    log::set_sink(nullptr);
    log::start_queue();
    for (int i = 0; i < count; ++i) log::info("test", std::string(200, 'x'), {{"number", i}});
    ::close(logged[1]);
    end();
    ::_exit(0);
  }
  ::close(output[1]);
  ::close(logged[1]);
  read_to_end(UniqueFd(logged[0]));
  const std::string text = read_to_end(UniqueFd(output[0]));
  REQUIRE(::waitpid(child, nullptr, 0) == child);
  return text;
}

}  // namespace

TEST_CASE("the log does not wait for a full pipe, and reports each gap where it is") {
  constexpr int kLines = 10'000;
  const std::string text = log_of(kLines, [] {
    log::flush();
    log::info("test", "after the gap", {{"number", kLines}});
    log::flush();
  });
  int next = 0;
  for (const std::string_view line : split_nonempty(text, "\n")) {
    const int value = parse_integer<int>(line.substr(line.rfind('=') + 1)).value();
    const bool is_report = line.find("log: dropped lines") != line.npos;
    if (!is_report && value != next) FAIL("expected number " << next << ": " << line);
    next += is_report ? value : 1;
  }
  CHECK(next == kLines + 1);
  CHECK(text.size() < (1U << 20U) + (128U << 10U));
}

TEST_CASE("the log's queued lines precede a crash report") {
  const std::string text = log_of(1000, [] {
    const rlimit no_core{};
    ::setrlimit(RLIMIT_CORE, &no_core);
    install_crash_handler("/dev/null", "test");
    std::abort();
  });
  CHECK(text.find("number=999\nskiff crashed\n") != text.npos);
}

TEST_CASE("the log of a forked child does not depend on its parent's thread") {
  const std::string text = log_of(0, [] {
    if (::fork() == 0) log::info("test", "from the child");
  });
  CHECK(text.ends_with("from the child\n"));
}

}  // namespace log_queue_test
