// A worker thread of the ingress proxy, on which namespaces take turns. Use only on the event loop.
#pragma once

#include <functional>
#include <list>
#include <map>
#include <string>

#include "skiff/lib/base/task.hpp"

namespace skiff::ingress {

class SharedThread {
 public:
  // `thread` has one thread, and outlives this.
  SharedThread(Executor executor, BlockingPool& thread)
      : executor_(std::move(executor)), thread_(thread) {}

  // Runs `work` after the earlier work of `ns`, and at most one piece of each other namespace.
  Task<void> run(std::string ns, std::function<void()> work);

 private:
  Executor executor_;
  BlockingPool& thread_;
  std::map<std::string, std::list<Signal>> queues_;  // the first of each uses the thread
};

}  // namespace skiff::ingress
