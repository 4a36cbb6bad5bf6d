// Scoped ownership for components whose shutdown has to wait, which a destructor cannot do.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>
#include "skiff/lib/base/env.hpp"

namespace skiff::daemon {

// Whatever starts something pushes its end, so unwind() undoes a start that got only half way as
// well as a complete one. Use on the event loop.
class ExitStack {
 public:
  ~ExitStack();  // requires that unwind() has returned

  // Keeps the object of a smart pointer until everything pushed later has ended.
  auto& own(auto pointer) {
    auto& object = *pointer;
    entries_.push_back({.object = std::move(pointer)});
    return object;
  }
  template <class T, class... Args>
  T& make(Args&&... args) {
    return own(std::make_shared<T>(std::forward<Args>(args)...));
  }
  void defer(std::function<void()> action);
  // `name` is for waiting_for().
  void defer_task(std::string name, std::function<Task<void>()> stop);
  // Cancels and joins `group`. Push it again after any later object that its tasks use.
  void defer_join(std::string name, TaskGroup& group);

  // Ends the entries one after another, the newest first. Must not be cancelled.
  Task<void> unwind();
  // The entry that unwind() is at, with the names of its tasks. Before that, "the startup".
  std::string waiting_for() const;

 private:
  struct Entry {
    std::shared_ptr<void> object = {};
    std::string name = {};
    std::function<Task<void>()> stop = {};
    TaskGroup* group = nullptr;
  };

  std::vector<Entry> entries_;
  Entry current_{.name = "the startup"};
};

}  // namespace skiff::daemon
