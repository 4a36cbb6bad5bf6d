// A complete server and agent with a scheduler plugin and a controller of its own.
#include <skiff/api/controller/controller.hpp>
#include <skiff/api/editors/core.hpp>
#include <skiff/controlplane/registry/extensions.hpp>
#include <skiff/controlplane/scheduler/scheduler.hpp>
#include <skiff/features/simulated/feature.hpp>
#include <skiff/program/commands/dispatch.hpp>

namespace example {

using namespace skiff;
namespace corev1 = api::corev1;

// Admits only nodes whose name ends with an even digit.
class EvenNodes final : public scheduler::FilterPlugin {
 public:
  std::string_view name() const override { return "EvenNodes"; }
  scheduler::Status filter(const scheduler::CycleState&, const scheduler::PodInfo&,
                           const scheduler::NodeInfo& node) const override {
    const bool even = std::string_view("02468").find(node.name.back()) != std::string_view::npos;
    return even ? scheduler::Status::success()
                : scheduler::Status::unschedulable_and_unresolvable("node(s) were odd");
  }
};

// Copies the name of each pod's node to its annotation example.com/node.
class NodeAnnotator final : public controllers::LoopController {
 public:
  explicit NodeAnnotator(controllers::Context context)
      : LoopController(context, "node-annotator") {}

  Task<Result<client::Outcome>> reconcile(api::NamespacedName key) override {
    constexpr const char* kAnnotation = "example.com/node";
    client::Outcome outcome;
    const api::Ptr<corev1::Pod> pod = pods_.get(key);
    if (!pod || pod->metadata().annotations()[kAnnotation] == pod->spec().node_name())
      co_return outcome;
    api::Document<corev1::Pod> next(*pod);
    next.edit().metadata().annotations().set(kAnnotation, pod->spec().node_name());
    SKIFF_CO_CHECK(co_await pods_.update(std::move(next), &outcome));
    co_return outcome;
  }

 private:
  client::CachedResource<corev1::Pod> pods_ = reconciles<corev1::Pod>();
};

class ExampleFeature final : public Feature {
 public:
  void add_scheduler_plugins(scheduler::Options& scheduler) const override {
    scheduler.plugins["EvenNodes"] = [](const api::Value&) -> Result<scheduler::PluginPtr> {
      return scheduler::PluginPtr(std::make_unique<EvenNodes>());
    };
  }

  // The controller acts as the ServiceAccount kube-system/node-annotator.
  Result<void> add_controllers(const daemon::NodeOptions&, Controllers& out) const override {
    out.push_back(
        {.name = "node-annotator", .account = "node-annotator", .make = [](controllers::Context c) {
           return std::make_unique<NodeAnnotator>(c);
         }});
    return {};
  }

  void extend_registry(registry::Extensions& registry) const override {
    registry.allow_controller("node-annotator",
                              {{.verbs = {"update"}, .api_groups = {""}, .resources = {"pods"}}});
  }
};

std::unique_ptr<Feature> make_feature() { return std::make_unique<ExampleFeature>(); }

}  // namespace example

int main(int argc, char** argv) {
  // skiff's own features are optional: this program has only simulated nodes.
  static constexpr skiff::FeatureFactory kFeatures[] = {skiff::simulated::make_feature,
                                                        example::make_feature};
  return skiff::commands::run_main(argc, argv, kFeatures);
}
