// The state behind a component's executor.
#pragma once

#include <deque>
#include <map>
#include <optional>

#include "skiff/lib/base/supervisor.hpp"

namespace skiff {

// The per-task state of an executor. Copies of an executor can outlive the task, so contexts
// are reused, and freed only with their component.
struct TaskContext {
  ComponentState* component = nullptr;
  const std::string* task = nullptr;  // null outside a TaskGroup's task
  Activity* activity = nullptr;
};

struct SupervisedComponent;

struct ComponentState {
  Supervisor::State* supervisor = nullptr;
  std::string name;
  bool critical = false;
  metrics::Counter* busy_seconds = nullptr;
  TaskContext shared;  // for handlers that belong to no task
  std::deque<TaskContext> contexts;
  std::vector<TaskContext*> free_contexts;

  SupervisedComponent* supervised = nullptr;
  std::uint64_t generation = 0;  // identifies the current ComponentInstance
  std::vector<std::shared_ptr<void>> instance_resources;
  std::optional<std::vector<std::function<void()>>> after_create;  // set during create

  TaskContext* acquire_context(const std::string* task);
  void release_context(TaskContext* context);
  // Handles an exception that escaped from `task`.
  void fail(std::string_view task, const std::string& error);
};

struct Supervisor::State {
  Supervisor* owner = nullptr;
  Env env;
  std::map<std::string, ComponentState, std::less<>> components;
  bool restart_enabled = true;
  IncidentHandler on_incident;
  std::function<void(const Subject&)> on_activity;
  struct Quarantined {
    Subject subject;
    bool released = false;
  };
  // By object name. A subject without a name stands for all of its resource in its namespace.
  std::multimap<std::string, Quarantined, std::less<>> quarantine;
};

// The component of `executor`, or null.
ComponentState* component_of(const Executor& executor) noexcept;
// An executor for `context`, on the io_context of `loop`.
Executor component_executor(const Executor& loop, TaskContext* context);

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
