// The state behind a component's executor.
#pragma once

#include <boost/asio/strand.hpp>
#include <deque>
#include <map>
#include <optional>
#include <thread>

#include "skiff/lib/base/atomic_shared_ptr.hpp"
#include "skiff/lib/base/supervisor.hpp"
#include "skiff/lib/base/thread_mutex.hpp"

namespace skiff {

using LoopExecutor = asio::io_context::executor_type;
using Strand = asio::strand<LoopExecutor>;

// The per-task state of an executor. Copies of an executor can outlive the task, so contexts
// are reused, and freed only with their component.
struct TaskContext {
  ComponentState* const component;    // read on any thread
  const std::string* task = nullptr;  // null outside a TaskGroup's task
  Activity* activity = nullptr;
  const TaskContext* caller = nullptr;  // the task that waits in run_on()
};

struct SupervisedComponent;

struct ComponentState {
  Supervisor::State* supervisor = nullptr;
  const Strand* strand = nullptr;  // null: the event loop itself
  std::string name;
  bool critical = false;
  metrics::Counter* busy_seconds = nullptr;
  TaskContext shared{this};  // for handlers that belong to no task
  std::deque<TaskContext> contexts;
  std::vector<TaskContext*> free_contexts;

  SupervisedComponent* supervised = nullptr;
  std::uint64_t generation = 0;  // identifies the current ComponentInstance
  std::vector<std::shared_ptr<void>> instance_resources;
  std::optional<std::vector<std::function<void()>>> after_create;  // set during create

  TaskContext* acquire_context(const std::string* task, const TaskContext* caller = nullptr);
  void release_context(TaskContext* context);
  // Handles an exception that escaped from `task`.
  void fail(std::string_view task, const std::string& error);
};

// Shared by all strands.
struct Supervisor::State {
  Env env_of(Env base, std::string_view name, const Strand* strand);
  // Calls on_incident on the event loop.
  void report(Subject subject, std::string_view reason, std::string message);

  Supervisor* owner = nullptr;
  asio::io_context* loop = nullptr;
  std::thread::id loop_thread = std::this_thread::get_id();
  Env env;
  ThreadMutex mutex;  // does not guard the contents of a component
  std::map<std::string, ComponentState, std::less<>> components SKIFF_GUARDED_BY(mutex);
  std::map<std::string, std::string> failures SKIFF_GUARDED_BY(mutex);  // errors by component
  std::map<std::string, std::weak_ptr<std::string>> cache_errors SKIFF_GUARDED_BY(mutex);
  std::atomic<bool> restart_enabled = true;
  IncidentHandler on_incident;
  std::atomic<bool> has_activity_hook = false;  // spares each activity a lock
  AtomicSharedPtr<const std::function<void(const Subject&)>> on_activity;
  std::atomic<bool> has_pause = false;  // likewise
  AtomicSharedPtr<const std::function<bool(const Activity::View&)>> is_paused;
  struct Quarantined {
    Subject subject;
    std::atomic<bool> released = false;
  };
  // By object name. A subject without a name stands for all of its resource in its namespace.
  // Filled before any strand runs.
  std::multimap<std::string, Quarantined, std::less<>> quarantine;
};

// The component of `executor`, or null.
ComponentState* component_of(const Executor& executor) noexcept;
Executor component_executor(TaskContext* context);

// The context of the handler that this thread is running, or null. Async-signal-safe.
TaskContext* current_context() noexcept;
// The same or, on another thread, the context of the task that waits for this thread's work.
const TaskContext* responsible_context() noexcept;
void set_waiting_context(const TaskContext* context) noexcept;
// Makes `next` current, and returns the previous context.
TaskContext* switch_context(TaskContext* next) noexcept;

// The message of `error`, or nullopt if it is a cancellation.
std::optional<std::string> failure_message(std::exception_ptr error);
// Logs and counts an exception that failed a single task, key, pod or request.
void log_contained(const Env& env, std::string_view component, std::string_view subject,
                   const std::string& error);

}  // namespace skiff
