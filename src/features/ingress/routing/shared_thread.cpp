#include "routing/shared_thread.hpp"

#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::ingress {

Task<void> SharedThread::run(std::string ns, std::function<void()> work) {
  const auto own = queues_.try_emplace(std::move(ns)).first;
  std::list<Signal>& queue = own->second;
  const auto turn = queue.emplace(queue.end(), executor_);
  const ScopeExit leave([&] {
    queue.erase(turn);
    if (queue.empty()) {
      queues_.erase(own);
    } else {
      queue.front().notify_all();
    }
  });
  while (turn != queue.begin()) co_await turn->wait();
  co_await thread_.run(std::move(work));
}

}  // namespace skiff::ingress
