// The API Priority and Fairness controller: maintains the default FlowSchemas and
// PriorityLevelConfigurations, and reports whether each FlowSchema's priority level exists.
#include "apimachinery/flow_defaults.hpp"
#include "controller.hpp"

namespace skiff::controllers {
namespace {

constexpr const char* kByLevel = "priority-level";

class FlowControlController final : public LoopController {
 public:
  explicit FlowControlController(Context context) : LoopController(context, "flowcontrol") {
    schemas_.add_index(
        kByLevel, [](FlowSchema schema) { return std::vector<std::string>{level_of(schema)}; });
    // Keys are "schema/NAME" and "level/NAME", written as namespace and name.
    for (const auto& entry : default_levels_) enqueue({kLevel, entry.first});
    for (const auto& entry : default_schemas_) enqueue({kSchema, entry.first});
    watches<FlowSchema>([](auto schema) { return NamespacedName{kSchema, schema.name()}; });
    watches<PriorityLevel>([](auto level) { return NamespacedName{kLevel, level.name()}; });
    const auto schemas_of = [this](PriorityLevel level) {
      Keys keys;
      for (const auto& schema : schemas_.by_index(kByLevel, level.name()))
        keys.push_back({kSchema, schema->name()});
      return keys;
    };
    watches<PriorityLevel>(schemas_of, when::created_or_deleted);
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    if (key.ns == kLevel) {
      SKIFF_CO_CHECK(co_await restore(levels_, find_default(default_levels_, key.name), &outcome));
      co_return outcome;
    }
    SKIFF_CO_CHECK(co_await restore(schemas_, find_default(default_schemas_, key.name), &outcome));
    const auto schema = schemas_.get("", key.name);
    if (!schema || !outcome.empty()) co_return outcome;  // a write requeues the key
    const bool level_exists = levels_.get("", level_of(*schema)) != nullptr;
    Document status = flow_schema_status(*schema, level_exists, now());
    SKIFF_CO_CHECK(co_await schemas_.store_status(schema, std::move(status), &outcome));
    co_return outcome;
  }

 private:
  static constexpr const char* kSchema = "schema";
  static constexpr const char* kLevel = "level";

  static const api::String& level_of(FlowSchema schema) {
    return schema.spec().priority_level_configuration().name();
  }

  template <class T>
  static const FlowDefault<T>* find_default(const FlowDefaults<T>& defaults,
                                            const std::string& name) {
    const auto found = defaults.find(name);
    return found != defaults.end() ? &found->second : nullptr;
  }

  // Creates or resets a default object. Does nothing if `desired` is null.
  template <class T>
  static Task<Result<void>> restore(CachedResource<T> objects, const FlowDefault<T>* desired,
                                    Outcome* outcome) {
    if (desired == nullptr) co_return Result<void>();
    const Ptr<T> present = objects.get(desired->object->key());
    std::optional<Document<T>> next = restore_default(*desired, *present);
    if (!next) co_return Result<void>();
    auto write = present ? objects.update(std::move(*next), outcome)
                         : objects.create(std::move(*next), outcome);
    SKIFF_CO_CHECK(co_await std::move(write));
    co_return Result<void>();
  }

  const FlowDefaults<FlowSchema> default_schemas_ = default_flow_schemas();
  const FlowDefaults<PriorityLevel> default_levels_ = default_priority_levels();
  CachedResource<FlowSchema> schemas_ = resource<FlowSchema>();
  CachedResource<PriorityLevel> levels_ = resource<PriorityLevel>();
};

}  // namespace

std::unique_ptr<Controller> make_flow_control(Context context, const Options&) {
  return std::make_unique<FlowControlController>(context);
}

}  // namespace skiff::controllers
