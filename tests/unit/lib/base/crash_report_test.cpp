#include "skiff/lib/base/crash_report.hpp"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <catch2/catch_test_macros.hpp>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/program.hpp"
#include "skiff/lib/base/supervisor.hpp"

namespace crash_report_test {

using namespace skiff;

namespace {

volatile bool keeps_recursing = true;  // NOLINT: keeps the compiler from removing the recursion

[[gnu::noinline]] int overflow_stack() {
  volatile char frame[1024] = {};
  if (keeps_recursing) overflow_stack();
  return frame[0];
}

Task<void> overflow_on_a_thread(BlockingPool* pool) {
  const Activity activity("reconcile", "shop", "web", "v1/pods", "1");
  co_await pool->run([] { return overflow_stack(); });
}

Task<void> run_crashing_component(Env env) {
  Supervisor supervisor(env);
  BlockingPool pool(1);
  TaskGroup group(component_env(supervisor.env(), "part").executor);
  group.spawn("work", overflow_on_a_thread(&pool));
  co_await group.join();
}

// Runs `crash` in a child process.
std::string crash_report_of(void (*crash)()) {
  const std::string path =
      std::filesystem::temp_directory_path() / ("skiff-crash-report-" + std::to_string(::getpid()));
  const pid_t child = ::fork();
  if (child == 0) {
    const rlimit no_core{};
    ::setrlimit(RLIMIT_CORE, &no_core);
    ::dup2(::open("/dev/null", O_WRONLY), STDERR_FILENO);
    install_crash_handler(path, "test");
    crash();
    ::_exit(0);
  }
  int status = 0;
  REQUIRE(::waitpid(child, &status, 0) == child);
  const auto text = files::read(path);
  ::unlink(path.c_str());
#if defined(__SANITIZE_THREAD__)  // it ignores SA_NODEFER, so the handler exits
  CHECK((WIFSIGNALED(status) || WEXITSTATUS(status) > 128));
#else
  CHECK(WIFSIGNALED(status));
#endif
  REQUIRE(text.has_value());
  return *text;
}

}  // namespace

// Like a PLT stub, it has neither a frame nor unwind information.
extern "C" void trap_in_stub();
#if defined(__x86_64__)
asm(".pushsection .text\ntrap_in_stub: ud2\n.popsection");
#else
asm(".pushsection .text\n.balign 4\ntrap_in_stub: brk #0\n.popsection");
#endif

TEST_CASE("a stack overflow on another thread is reported with the waiting task's object") {
  const std::string report = crash_report_of([] { run_standalone(run_crashing_component); });
  CHECK(parse_crash_report(report).subject ==
        Subject{"part", "reconcile", "v1/pods", "shop", "web", "1"});
}

TEST_CASE("the stack of a signal in a linker stub includes the stub's callers") {
  const std::string report = crash_report_of([] { trap_in_stub(); });
  // The signal handler and the interrupted instruction account for at most five frames.
  CHECK(std::ranges::count(report.substr(report.find("stack:")), ' ') > 8);
}

}  // namespace crash_report_test
