#include "fault_injection.hpp"

#include <unistd.h>

#include <boost/asio/signal_set.hpp>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/offload.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::daemon {
namespace {

volatile bool fault_continues = true;  // NOLINT: keeps the compiler from removing the loops

[[gnu::noinline]] void inject_stack_overflow() {
  volatile char frame[1024] = {};
  if (fault_continues) inject_stack_overflow();
  frame[0] = frame[1];
}

[[gnu::noinline]] void inject_fault(std::string_view fault) {
  if (fault == "exception") throw std::runtime_error("injected exception");
  if (fault == "crash") __builtin_trap();
  if (fault == "overflow") inject_stack_overflow();
  std::list<std::string> allocations;
  while (fault_continues && fault == "allocate") {
    // At about the rate at which documents are built.
    for (char& c : allocations.emplace_back(4096, 'x')) c = fault_continues ? 'y' : c;
  }
  while (fault_continues && (fault == "spin" || fault == "sleep")) {
    if (fault == "sleep") ::pause();
  }
}

std::vector<std::string> load_faults(Supervisor* supervisor, const std::string& path) {
  auto lines = split_nonempty<std::string>(files::read_or_empty(path), "\n");
  supervisor->on_activity([lines](const Subject& subject) {
    const std::string wanted = subject.operation + ":" + subject.name;
    for (std::string_view line : lines) {
      const std::string_view fault = next_token(line, ':');
      const std::string_view component = next_token(line, ':');
      if (line == wanted && (component == subject.component || component == "*"))
        inject_fault(fault);
    }
  });
  return lines;
}

Task<void> inject_on_worker(std::string fault) {
  (void)co_await run_offloading("fault injection",
                                [&] { return offload([&] { inject_fault(fault); }); });
}

Task<void> inject_on_signal(Supervisor* supervisor, std::string path) {
  asio::signal_set signals(supervisor->env().executor, SIGUSR1);
  for (;;) {
    co_await signals.async_wait(asio::use_awaitable);
    const std::vector<std::string> lines = load_faults(supervisor, path);
    for (std::string_view line : lines) {
      const std::string_view kind = next_token(line, ':');
      if (kind == "worker") {
        co_await inject_on_worker(std::string(line));
      }
      if (kind != "throw" || supervisor->inject_exception(line)) continue;
      log::warn("process", "failed to inject an exception: no such component",
                {{"component", line}});
    }
    log::warn("process", "faults loaded", {{"count", lines.size()}});
  }
}

}  // namespace

void load_injected_faults(Supervisor* supervisor) {
  const char* path = std::getenv("SKIFF_TEST_FAULTS");
  if (path == nullptr) return;
  log::warn("process", "fault injection is enabled", {{"path", path}});
  load_faults(supervisor, path);
}

void start_fault_injection(Supervisor* supervisor, TaskGroup& group) {
  if (const char* path = std::getenv("SKIFF_TEST_FAULTS"))
    group.spawn("fault injection", inject_on_signal(supervisor, path));
}

}  // namespace skiff::daemon
