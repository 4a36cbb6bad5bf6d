// Implements the executor of a component, and Activity.
#include "component.hpp"

#include <boost/asio/defer.hpp>
#include <boost/asio/execution.hpp>
#include <boost/asio/io_context.hpp>

#include "skiff/lib/base/owner_check.hpp"
#include "skiff/lib/base/strand.hpp"
#include "skiff/lib/base/watchdog.hpp"
#include "thread_work.hpp"

namespace skiff {
namespace {

namespace execution = asio::execution;

thread_local TaskContext* running_context = nullptr;        // NOLINT: read by signal handlers
thread_local TimePoint running_since;                       // NOLINT
thread_local const TaskContext* waiting_context = nullptr;  // NOLINT: read by signal handlers

void publish_running_activity() noexcept {
  if (!work_is_sampled.load(std::memory_order_relaxed)) return;
  const Activity* activity = Activity::current();
  publish_work(activity != nullptr ? &activity->view() : nullptr);
}

// An io_context's executor, or a strand of it, with a context that is current while a handler runs.
class ComponentExecutor {
 public:
  ComponentExecutor(LoopExecutor inner, TaskContext* context, bool on_strand, bool tracked) noexcept
      : inner_(inner), context_(context), on_strand_(on_strand), tracked_(tracked) {
    if (tracked_) inner_.on_work_started();
  }
  ComponentExecutor(const ComponentExecutor& other) noexcept
      : ComponentExecutor(other.inner_, other.context_, other.on_strand_, other.tracked_) {}
  ComponentExecutor(ComponentExecutor&& other) noexcept
      : inner_(other.inner_),
        context_(other.context_),
        on_strand_(other.on_strand_),
        tracked_(std::exchange(other.tracked_, false)) {}
  ComponentExecutor& operator=(const ComponentExecutor&) = delete;
  ~ComponentExecutor() {
    if (tracked_) inner_.on_work_finished();
  }

  ComponentState* component() const noexcept { return context_->component; }
  bool operator==(const ComponentExecutor&) const noexcept = default;

  asio::io_context& query(execution::context_t) const noexcept { return inner_.context(); }
  execution::blocking_t query(execution::blocking_t p) const noexcept {
    return asio::query(inner_, p);
  }
  ComponentExecutor require(execution::blocking_t::never_t p) const { return with(p); }
  ComponentExecutor require(execution::blocking_t::possibly_t p) const { return with(p); }
  ComponentExecutor require(execution::relationship_t::fork_t p) const { return with(p); }
  ComponentExecutor require(execution::relationship_t::continuation_t p) const { return with(p); }
  ComponentExecutor require(execution::outstanding_work_t::tracked_t) const {
    return {inner_, context_, on_strand_, true};
  }
  ComponentExecutor require(execution::outstanding_work_t::untracked_t) const {
    return {inner_, context_, on_strand_, false};
  }

  template <class F>
  void execute(F function) const {
    auto handler = [context = context_, function = std::move(function)]() mutable {
      WatchedThread::on_iteration_begin();
      TaskContext* const previous = switch_context(context);
      try {
        function();
      } catch (...) {
        const auto error = failure_message(std::current_exception());
        if (error) context->component->fail("handler", *error);
      }
      switch_context(previous);
    };
    if (!on_strand_) {
      inner_.execute(std::move(handler));
    } else if (query(execution::blocking) == execution::blocking.never) {
      asio::defer(*component()->strand, std::move(handler));
    } else {
      component()->strand->execute(std::move(handler));
    }
  }

 private:
  template <class Property>
  ComponentExecutor with(Property property) const {
    return {asio::require(inner_, property), context_, on_strand_, tracked_};
  }

  LoopExecutor inner_;
  TaskContext* context_;
  bool on_strand_;  // the context may be gone when an io_context destroys its handlers
  bool tracked_;
};

static_assert(sizeof(ComponentExecutor) <= 3 * sizeof(void*), "any_io_executor would allocate");

}  // namespace

ComponentState* component_of(const Executor& executor) noexcept {
  const auto* own = executor.target<ComponentExecutor>();
  return own != nullptr ? own->component() : nullptr;
}

Executor component_executor(TaskContext* context) {
  const Strand* strand = context->component->strand;
  const LoopExecutor inner = strand != nullptr
                                 ? strand->get_inner_executor()
                                 : context->component->supervisor->loop->get_executor();
  return ComponentExecutor(inner, context, strand != nullptr, false);
}

bool is_running_on(const Executor& executor) noexcept {
  if (const auto* loop = executor.target<LoopExecutor>()) return loop->running_in_this_thread();
  const ComponentState* component = component_of(executor);
  if (component == nullptr) return false;
  if (component->strand != nullptr) return component->strand->running_in_this_thread();
  return component->supervisor->loop->get_executor().running_in_this_thread();
}

bool may_use_state_of(const Executor& owner) noexcept {
  if (waiting_context != nullptr) return false;  // a thread of a BlockingPool
  const ComponentState* component = component_of(owner);
  if (component == nullptr) return true;
  const Supervisor::State& state = *component->supervisor;
  const bool is_loop_thread = std::this_thread::get_id() == state.loop_thread;
  if (running_context != nullptr) {
    const Strand* strand = running_context->component->strand;
    return strand == component->strand && (strand != nullptr || is_loop_thread);
  }
  // Before and after the event loop runs, its thread creates and destroys everything.
  return is_loop_thread &&
         (component->strand == nullptr || !state.loop->get_executor().running_in_this_thread());
}

TaskContext* current_context() noexcept { return running_context; }

const TaskContext* responsible_context() noexcept {
  const TaskContext* own = running_context != nullptr ? running_context : waiting_context;
  // A write that crashes the API server counts against the object that its caller works on.
  return own && !own->activity && own->caller && own->caller->activity ? own->caller : own;
}

void set_waiting_context(const TaskContext* context) noexcept { waiting_context = context; }

TaskContext* switch_context(TaskContext* next) noexcept {
  ComponentState* const from = running_context != nullptr ? running_context->component : nullptr;
  if (from != (next != nullptr ? next->component : nullptr)) {
    const TimePoint at = std::chrono::steady_clock::now();
    if (from != nullptr && from->busy_seconds != nullptr) {
      from->busy_seconds->add(std::chrono::duration<double>(at - running_since).count());
    }
    running_since = at;
  }
  TaskContext* const previous = std::exchange(running_context, next);
  publish_running_activity();
  return previous;
}

TaskContext* ComponentState::acquire_context(const std::string* task, const TaskContext* caller) {
  if (free_contexts.empty()) free_contexts.push_back(&contexts.emplace_back(this));
  TaskContext* const context = free_contexts.back();
  free_contexts.pop_back();
  context->task = task;
  context->caller = caller;
  return context;
}

void ComponentState::release_context(TaskContext* context) {
  context->task = nullptr;
  context->activity = nullptr;
  context->caller = nullptr;
  free_contexts.push_back(context);
}

Activity::Activity(std::string_view operation, std::string_view ns, std::string_view name,
                   std::string_view resource, std::string_view uid)
    : view_{operation, resource, ns, name, uid}, context_(running_context) {
  if (context_ == nullptr) return;
  outer_ = context_->activity;
  std::atomic_signal_fence(std::memory_order_release);
  context_->activity = this;
  publish_running_activity();
  try {
    if (!resource.empty()) call_hook();
  } catch (...) {
    unlink();
    throw;
  }
}

Activity::~Activity() { unlink(); }

void Activity::unlink() noexcept {
  if (context_ == nullptr) return;
  // The branches of a race() share a context, so activities can end in any order.
  Activity** link = &context_->activity;
  while (*link != nullptr && *link != this) link = &(*link)->outer_;
  if (*link == this) *link = outer_;
  publish_running_activity();
}

Activity* Activity::current() noexcept {
  return running_context != nullptr ? running_context->activity : nullptr;
}

void Activity::identify(std::string_view ns, std::string_view name, std::string_view resource,
                        std::string_view uid) {
  if (context_ == nullptr || !view_.resource.empty()) return;
  if (name != view_.name || ns != view_.ns) return;
  view_.resource = resource_.assign(resource);
  view_.uid = uid_.assign(uid);
  publish_running_activity();
  call_hook();
}

bool Activity::quarantined() const {
  if (context_ == nullptr) return false;
  const Supervisor::State& state = *context_->component->supervisor;
  if (state.has_pause && (*state.is_paused.load())(view_)) return true;
  const auto applies = [&](const auto& entry) {
    const Subject& s = entry.second.subject;
    if (s.operation != view_.operation || s.ns != view_.ns) return false;
    if (s.operation == kLoadOperation)
      return s.resource == view_.resource && !entry.second.released;
    if (s.component != context_->component->name) return false;
    if (!s.name.empty()) return view_.uid.empty() ? !entry.second.released : s.uid == view_.uid;
    return !entry.second.released && (view_.resource.empty() || view_.resource == s.resource);
  };
  return std::ranges::any_of(std::array{view_.name, std::string_view()}, [&](auto name) {
    const auto [first, last] = state.quarantine.equal_range(name);
    return std::any_of(first, last, applies);
  });
}

void Activity::report(std::string_view reason, std::string message) const {
  if (context_ == nullptr) return;
  context_->component->supervisor->report(subject(), reason, std::move(message));
}

Subject Activity::subject() const {
  return {context_->component->name, std::string(view_.operation), std::string(view_.resource),
          std::string(view_.ns),     std::string(view_.name),      std::string(view_.uid)};
}

void Activity::call_hook() const {
  const Supervisor::State& state = *context_->component->supervisor;
  if (state.has_activity_hook && !quarantined()) (*state.on_activity.load())(subject());
}

bool isolate(const Activity::View& view, const std::function<void()>& work) {
  try {
    const Activity activity(view.operation, view.ns, view.name, view.resource, view.uid);
    if (activity.quarantined()) return false;
    work();
    return true;
  } catch (...) {
    const auto error = failure_message(std::current_exception());
    if (running_context == nullptr || !error) throw;
    const ComponentState& component = *running_context->component;
    const Subject subject{
        component.name,       std::string(view.operation), std::string(view.resource),
        std::string(view.ns), std::string(view.name),      std::string(view.uid)};
    log_contained(component.supervisor->env, component.name,
                  subject.resource + " " + subject.ns + "/" + subject.name, *error);
    component.supervisor->report(subject, "InternalError", *error);
    return false;
  }
}

}  // namespace skiff
