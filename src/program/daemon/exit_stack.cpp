#include "skiff/program/daemon/exit_stack.hpp"

#include <fmt/format.h>
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::daemon {

ExitStack::~ExitStack() { SKIFF_ASSERT(entries_.empty(), "running tasks would use freed objects"); }

void ExitStack::defer(std::function<void()> action) {
  make<ScopeExit<std::function<void()>>>(std::move(action));
}

void ExitStack::defer_task(std::string name, std::function<Task<void>()> stop) {
  entries_.push_back({.name = std::move(name), .stop = std::move(stop)});
}

void ExitStack::defer_join(std::string name, TaskGroup& group) {
  entries_.push_back({.name = std::move(name), .group = &group});
}

Task<void> ExitStack::unwind() {
  while (!entries_.empty()) {
    current_ = std::move(entries_.back());
    entries_.pop_back();
    if (current_.stop) co_await current_.stop();
    if (current_.group) co_await current_.group->cancel_and_join();
    current_ = {};
  }
}

std::string ExitStack::waiting_for() const {
  if (!current_.group) return current_.name;
  return fmt::format("{}: {}", current_.name, join(current_.group->names(), ", "));
}

}  // namespace skiff::daemon
