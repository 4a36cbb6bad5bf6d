// Records which object a task is working on, for crash reports, Events and quarantine. It has no
// effect outside the components of a Supervisor (supervisor.hpp).
#pragma once

#include <compare>
#include <functional>
#include <string>
#include <string_view>

namespace skiff {

struct TaskContext;

// One component's work on one object. Unknown parts are empty.
struct Subject {
  std::string component;
  std::string operation;  // such as "reconcile"
  std::string resource;   // "GROUP/VERSION/PLURAL", or "v1/PLURAL" in the core group
  std::string ns;
  std::string name;
  std::string uid;
  bool operator==(const Subject&) const = default;
};

// A request to the API server. For an administrator, the resource is the verb, and the name is the
// requested resource or path. For others they are kUserRequest and the user's name, and the
// namespace is that of a ServiceAccount outside kube-system.
inline constexpr std::string_view kRequestOperation = "request", kUserRequest = "user";
// The API server adds a stored object to one of its caches, in whichever component needs it first.
inline constexpr std::string_view kLoadOperation = "load";

// Marks a scope of a task, which may span a co_await.
class Activity {
 public:
  // The arguments are those of Subject, and must outlive this.
  Activity(std::string_view operation, std::string_view ns, std::string_view name,
           std::string_view resource = {}, std::string_view uid = {});
  ~Activity();
  Activity(const Activity&) = delete;
  Activity& operator=(const Activity&) = delete;

  // The innermost activity of the running task, or null.
  static Activity* current() noexcept;

  // Supplies the resource and UID, unless they are known or the activity has another key.
  void identify(std::string_view ns, std::string_view name, std::string_view resource,
                std::string_view uid);
  // Whether this work has crashed the process repeatedly, and must be skipped.
  bool quarantined() const;
  // Passes an incident to Supervisor::on_incident().
  void report(std::string_view reason, std::string message) const;

  // Async-signal-safe.
  struct View {
    std::string_view operation, resource, ns, name, uid;
  };
  const View& view() const noexcept { return view_; }

 private:
  Subject subject() const;
  void call_hook() const;
  void unlink() noexcept;

  // Mutable, because a const instance is also changed through current().
  mutable View view_;
  mutable std::string resource_, uid_;  // storage for identify()
  TaskContext* context_;
  mutable Activity* outer_ = nullptr;
};

// Runs `work` as an activity, for a loop that computes one result from many objects. Returns false
// if the activity is quarantined, or if it threw, which is logged, counted and reported. Outside
// the components of a Supervisor, exceptions are passed on.
bool isolate(const Activity::View& activity, const std::function<void()>& work);

}  // namespace skiff
