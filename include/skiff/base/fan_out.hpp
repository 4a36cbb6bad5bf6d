// Waits for tasks that a coroutine started as one step of its own work.
#pragma once

#include <boost/asio/bind_cancellation_slot.hpp>

#include "skiff/base/task.hpp"

namespace skiff {

// Returns when `group` has no task left. Unlike TaskGroup::join(), it leaves the caller
// cancellable: a cancellation that arrives meanwhile takes effect at the caller's next co_await.
// Use it wherever the caller goes on running, such as in API handlers, which controllers call
// in-process.
inline Task<void> wait_for_all(TaskGroup* group) {
  const auto executor = co_await asio::this_coro::executor;
  auto uncancellable = asio::bind_cancellation_slot(asio::cancellation_slot(), asio::use_awaitable);
  co_await asio::co_spawn(executor, group->join(), std::move(uncancellable));
}

}  // namespace skiff
