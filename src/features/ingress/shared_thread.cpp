#include "shared_thread.hpp"

namespace skiff::ingress {

Task<void> SharedThread::run(std::string ns, std::function<void()> work) {
  struct Place {
    decltype(queues_)& all;
    decltype(queues_)::iterator queue;
    std::list<Signal>::iterator turn;

    bool is_first() const { return turn == queue->second.begin(); }
    ~Place() {
      queue->second.erase(turn);
      if (queue->second.empty()) {
        all.erase(queue);
      } else {
        queue->second.front().notify_all();
      }
    }
  };
  const auto own = queues_.try_emplace(std::move(ns)).first;
  const Place place{queues_, own, own->second.emplace(own->second.end(), executor_)};
  while (!place.is_first()) co_await place.turn->wait();
  Task<void> running = thread_.run(std::move(work));
  co_await std::move(running);
}

}  // namespace skiff::ingress
