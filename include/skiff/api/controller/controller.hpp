// The common interface and context of all controllers, built in or added by a feature.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "skiff/api/client/cached_resource.hpp"
#include "skiff/api/client/reconcile.hpp"

namespace skiff::controllers {

class ComponentPods;

// Shared by all; the pointees outlive every controller.
struct Context {
  Env env;
  client::Client* client = nullptr;
  client::InformerFactory* informers = nullptr;
  client::EventRecorder* events = nullptr;
  ComponentPods* component_pods = nullptr;  // only on a node whose pod network is a CNI plugin's
};

class Controller {
 public:
  virtual ~Controller() = default;
  virtual void start(TaskGroup& group) = 0;
};

// A controller that is one reconcile loop.
class LoopController : public Controller, public client::Reconciler {
 public:
  explicit LoopController(Context context) : context_(context) {}
  void start(TaskGroup& group) override {
    client::run_reconciler(context_.env, group, *this, *context_.informers);
  }

 protected:
  client::Informer& informer(const client::Ref& ref) const { return context_.informers->get(ref); }
  // The shared informer of a built-in kind, with its writes.
  template <class T>
  client::CachedResource<T> resource() const {
    return client::CachedResource<T>(*context_.client, *context_.informers);
  }
  WallTime now() const { return context_.env.clock->wall(); }
  void event(const api::Object& about, std::string_view type, std::string_view reason,
             std::string message) const {
    context_.events->event(about, type, reason, std::move(message));
  }
  void event(api::ObjectView about, std::string_view type, std::string_view reason,
             std::string message) const {
    context_.events->event(about, type, reason, std::move(message));
  }

  // Writes of unstructured objects, such as custom resources. For built-in kinds use resource().
  Task<Result<api::ObjectPtr>> create(client::Ref ref, api::Value object) const;
  Task<Result<api::ObjectPtr>> update(client::Ref ref, api::Value object) const;
  // Updates the status only if it changed. `cache` is the informer for `object`. Succeeds if the
  // object is gone.
  Task<Result<void>> store_status(client::Informer& cache, api::ObjectPtr object, api::Value status,
                                  client::Outcome* outcome) const;

  Context context_;
};

// Constructs a T, which has start(TaskGroup&), as a Controller.
template <class T, class... Args>
std::unique_ptr<Controller> make_controller(Args&&... args) {
  struct Adapter final : Controller {
    explicit Adapter(Args&&... given) : adapted(std::forward<Args>(given)...) {}
    void start(TaskGroup& group) override { adapted.start(group); }
    T adapted;
  };
  return std::make_unique<Adapter>(std::forward<Args>(args)...);
}

// The name, identity and factory of a controller.
struct ControllerDescriptor {
  std::string name;  // of its supervised component, and the source of its Events
  // Its ServiceAccount in kube-system, which has only the permissions that RBAC grants to it.
  // See Feature::extend_registry().
  std::string account;
  // Called in the component's scope. Gets its informers, which have not started yet.
  std::function<std::unique_ptr<Controller>(Context)> make;
  // Acts as the user system:ACCOUNT, with all permissions, instead of as the ServiceAccount.
  bool privileged = false;
};

}  // namespace skiff::controllers
