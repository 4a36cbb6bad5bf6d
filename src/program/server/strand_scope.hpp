#pragma once

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/strand.hpp"
#include "skiff/program/daemon/exit_stack.hpp"

namespace skiff::server {

// Owns what runs on one strand. Use `tasks` and `exits` only there.
struct StrandScope {
  explicit StrandScope(Env e) : env(std::move(e)) {}

  // Unwinds `exits`, for a caller on the event loop. The scope can then be used again.
  Task<void> stop() { return run_on(env.executor, unwind()); }

  const Env env;
  TaskGroup tasks{env.executor};
  daemon::ExitStack exits;

 private:
  Task<void> unwind() {
    co_await ignore_cancellation();
    co_await race(exits.unwind(), log_delays());
    tasks.reopen();
  }
  Task<void> log_delays() {
    for (;;) {
      co_await env.clock->sleep_for(10s);
      log::warn("server", "still stopping", {{"waiting_for", exits.waiting_for()}});
    }
  }
};

}  // namespace skiff::server
