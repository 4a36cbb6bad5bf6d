// Creates the RuntimeClass for NVIDIA's container runtime when a node's status reports that
// runtime. If deleted, it is recreated only when another such node appears.
#include "node/runtime_class.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kNvidia = "nvidia";

bool has_nvidia(const ObjectPtr& node) {
  if (!node) return false;
  const auto handlers = (*node)["status"]["runtimeHandlers"].items();
  return std::any_of(handlers.begin(), handlers.end(),
                     [](const Value& h) { return h["name"].as_string() == kNvidia; });
}

class RuntimeClassController final : public LoopController {
 public:
  explicit RuntimeClassController(Context context)
      : LoopController(context), nodes_(informer(resources::kNodes)) {}

  std::string_view name() const override { return "runtimeclass"; }

  void watch(WorkQueue& queue) override {
    nodes_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (has_nvidia(current) && !has_nvidia(previous)) queue.add({"", kNvidia});
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    const Ref classes{"node.k8s.io", "v1", "runtimeclasses"};
    Value desired = Value::object({{"apiVersion", "node.k8s.io/v1"}, {"kind", "RuntimeClass"}});
    desired.set("metadata", Value::object({{"name", key.name}}));
    desired.set("handler", key.name);
    const Result<ObjectPtr> created = co_await create(classes, std::move(desired));
    if (!created && created.error().code != Code::already_exists) co_return created.error();
    co_return Outcome();
  }

 private:
  Informer& nodes_;
};

}  // namespace

std::unique_ptr<Controller> make_runtime_class(Context context, const Options& /*options*/) {
  return std::make_unique<RuntimeClassController>(context);
}

}  // namespace skiff::controllers
