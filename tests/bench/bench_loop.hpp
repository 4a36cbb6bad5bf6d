// Shared helpers of bench_store: a loop that runs one task, timing, and records.
#pragma once

#include <cstdio>
#include <cstdlib>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "skiff/lib/base/clock.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/task.hpp"
#include "skiff/storage/store/log.hpp"

namespace skiff::bench {

inline RealClock wall_clock;

inline double seconds_since(TimePoint start) {
  return std::chrono::duration<double>(wall_clock.now() - start).count();
}

struct Loop {
  asio::io_context io;
  metrics::Registry metrics;
  TaskGroup tasks{io.get_executor()};

  Env env() {
    Env e;
    e.executor = io.get_executor();
    e.clock = &wall_clock;
    e.metrics = &metrics;
    return e;
  }
  template <class T>
  static Task<void> store_result(Task<T> task, std::optional<T>* out) {
    *out = co_await std::move(task);
  }
  // Runs until all tasks have ended.
  void run() {
    io.restart();
    io.run();
  }
  template <class T>
  T run(Task<T> task) {
    std::optional<T> out;
    tasks.spawn("bench", store_result(std::move(task), &out));
    run();
    return std::move(*out);
  }
};

}  // namespace skiff::bench
