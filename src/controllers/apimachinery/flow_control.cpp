// The API Priority and Fairness controller: maintains the default FlowSchemas and
// PriorityLevelConfigurations, and reports whether each FlowSchema's priority level exists.
#include "apimachinery/flow_defaults.hpp"
#include "controller.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kGroup = "flowcontrol.apiserver.k8s.io";
const Ref kSchemas{kGroup, "v1", "flowschemas", "", "", ""};
const Ref kLevels{kGroup, "v1", "prioritylevelconfigurations", "", "", ""};
constexpr const char* kByLevel = "priority-level";

class FlowControlController final : public LoopController {
 public:
  explicit FlowControlController(Context context)
      : LoopController(context), schemas_(informer(kSchemas)), levels_(informer(kLevels)) {
    schemas_.add_index(kByLevel, [](const api::Object& schema) {
      return std::vector<std::string>{
          schema["spec"]["priorityLevelConfiguration"]["name"].as_string()};
    });
  }

  std::string_view name() const override { return "flowcontrol"; }

  // Keys are "schema/NAME" and "level/NAME", written as namespace and name.
  void watch(WorkQueue& queue) override {
    for (const FlowDefault& d : flow_defaults()) queue.add(key_of(d.document));
    schemas_.add_handler([&queue](const ObjectPtr& previous, const ObjectPtr& current) {
      queue.add({kSchema, (current ? current : previous)->name()});
    });
    levels_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const std::string& level = (current ? current : previous)->name();
      queue.add({kLevel, level});
      if (previous && current) return;
      for (const ObjectPtr& schema : schemas_.by_index(kByLevel, level)) {
        queue.add({kSchema, schema->name()});
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const bool is_schema = key.ns == kSchema;
    Informer& cache = is_schema ? schemas_ : levels_;
    const ObjectPtr present = cache.get("", key.name);
    for (const FlowDefault& d : flow_defaults()) {
      if (key_of(d.document) != key) continue;
      Value next = revised(d, present ? &present->root() : nullptr);
      if (next.is_null()) break;
      Result<ObjectPtr> written{Error{}};
      if (present) {
        Ref at = cache.ref().at("", key.name);
        written = co_await update(std::move(at), std::move(next));
      } else {
        written = co_await create(cache.ref(), std::move(next));
      }
      if (!written) co_return written.error();
      outcome.wrote(cache, **written);
      co_return outcome;  // the change itself brings the key back
    }
    if (!is_schema || !present) co_return outcome;
    const std::string level = (*present)["spec"]["priorityLevelConfiguration"]["name"].as_string();
    Value status = flow_schema_status(present->root(), levels_.get("", level) != nullptr, now());
    SKIFF_CO_CHECK(co_await store_status(schemas_, present, std::move(status), &outcome));
    co_return outcome;
  }

 private:
  static constexpr const char* kSchema = "schema";
  static constexpr const char* kLevel = "level";
  static NamespacedName key_of(const Value& document) {
    const bool is_schema = document["kind"].as_string() == "FlowSchema";
    return {is_schema ? kSchema : kLevel, document["metadata"]["name"].as_string()};
  }

  Informer& schemas_;
  Informer& levels_;
};

}  // namespace

std::unique_ptr<Controller> make_flow_control(Context context, const Options&) {
  return std::make_unique<FlowControlController>(context);
}

}  // namespace skiff::controllers
