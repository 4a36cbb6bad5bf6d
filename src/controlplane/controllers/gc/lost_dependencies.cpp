// Removes the annotation wellknown::kLostDependency once the lost object exists again, so that its
// next deletion has the usual effects.
#include "controller.hpp"
#include "lost_dependency.hpp"
#include "skiff/api/editors/discovery.hpp"
#include "skiff/api/editors/storage.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kByLostDependency = "lost dependency";

// The name is KIND/NAME. Without the annotation, there is none.
NamespacedName lost_dependency_of(api::ObjectView dependent) {
  const std::string lost = dependent.annotations()[wellknown::kLostDependency];
  if (lost.empty()) return {};
  return {lost.starts_with("Node/") ? std::string() : std::string(dependent.ns()), lost};
}

class LostDependencyController final : public LoopController {
 public:
  explicit LostDependencyController(Context context) : LoopController(context, "lost-dependency") {
    add_dependency<corev1::Node>();
    add_dependency<corev1::Service>();
    add_dependency<corev1::Endpoints>();
    add_dependency<corev1::ServiceAccount>();
    add_dependents(resource<corev1::Pod>());
    add_dependents(resource<api::storagev1::VolumeAttachment>());
    add_dependents(resource<corev1::Endpoints>());
    add_dependents(resource<api::discoveryv1::EndpointSlice>());
    add_dependents(resource<corev1::Secret>("", "type=kubernetes.io/service-account-token"));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    std::string_view name = key.name;
    const auto kind = exists_.find(next_token(name, '/'));
    if (kind == exists_.end() || !kind->second({key.ns, std::string(name)})) co_return outcome;
    for (const Dependents& dependents : dependents_)
      co_await dependents.unmark(key.to_string(), &outcome);
    co_return outcome;
  }

 private:
  // Those of one kind. The argument is a value of the index.
  struct Dependents {
    std::function<bool(const std::string&)> any;
    std::function<Task<void>(std::string, Outcome*)> unmark;
  };

  template <class T>
  void add_dependency() {
    const CachedResource<T> objects = resource<T>();
    exists_[T::kResource.kind] = [objects](const NamespacedName& key) {
      return objects.get(key) != nullptr;
    };
    on_change(objects, [this](const Ptr<T>& previous, const Ptr<T>& current) {
      if (previous || !current) return;
      NamespacedName key = current->key();
      key.name = fmt::format("{}/{}", T::kResource.kind, key.name);
      const auto waits = [index = key.to_string()](const Dependents& d) { return d.any(index); };
      if (std::ranges::any_of(dependents_, waits)) enqueue(std::move(key));
    });
  }

  template <class T>
  void add_dependents(CachedResource<T> objects) {
    objects.add_index(kByLostDependency, [](T object) {
      const NamespacedName lost = lost_dependency_of(object);
      return lost.name.empty() ? std::vector<std::string>() : std::vector{lost.to_string()};
    });
    on_change(objects, [this](const Ptr<T>&, const Ptr<T>& current) {
      if (current) enqueue(lost_dependency_of(*current));
    });
    const auto any = [objects](const std::string& lost) {
      return objects.count_by_index(kByLostDependency, lost) > 0;
    };
    dependents_.push_back({any, std::bind_front(&unmark<T>, objects)});
  }

  template <class T>
  static Task<void> unmark(CachedResource<T> objects, std::string lost, Outcome* outcome) {
    const auto erase = [](auto edit) {
      edit.metadata().annotations().erase(wellknown::kLostDependency);
    };
    for (const Ptr<T>& object : objects.by_index(kByLostDependency, lost)) {
      const auto written = co_await objects.edit(object, outcome, erase);
      retry_if_failed(ignore_error(Code::not_found, written), outcome);
    }
  }

  std::map<std::string_view, std::function<bool(const NamespacedName&)>> exists_;  // by kind
  std::vector<Dependents> dependents_;
};

}  // namespace

std::unique_ptr<Controller> make_lost_dependency(Context context, const Options&) {
  return std::make_unique<LostDependencyController>(context);
}

}  // namespace skiff::controllers
