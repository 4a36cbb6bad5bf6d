// Creates the RuntimeClass for NVIDIA's container runtime when a node's status reports that
// runtime. If deleted, it is recreated when another such node appears or the controller restarts.
#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/editors/node.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kNvidia = "nvidia";

bool has_nvidia(corev1::Node node) {
  return std::ranges::any_of(node.status().runtime_handlers(),
                             [](auto handler) { return handler.name() == kNvidia; });
}

class RuntimeClassController final : public LoopController {
 public:
  explicit RuntimeClassController(Context context) : LoopController(context, "runtimeclass") {
    watches<corev1::Node>(to_key({"", kNvidia}), when::becomes(has_nvidia));
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    const client::Resource<api::nodev1::RuntimeClass> classes(*context_.client);
    Document<api::nodev1::RuntimeClass> desired;
    desired.edit().set_handler(key.name).metadata().set_name(key.name);
    SKIFF_CO_CHECK(ignore_error(Code::already_exists, co_await classes.create(std::move(desired))));
    co_return Outcome();
  }
};

}  // namespace

std::unique_ptr<Controller> make_runtime_class(Context context, const Options& /*options*/) {
  return std::make_unique<RuntimeClassController>(context);
}

}  // namespace skiff::controllers
