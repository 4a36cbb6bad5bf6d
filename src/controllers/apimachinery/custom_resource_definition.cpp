// The CustomResourceDefinition (CRD) controller: accepts names, establishes CRDs, and deletes all
// custom resources before their CRD is removed ("Extend the Kubernetes API with
// CustomResourceDefinitions").
#include "controller.hpp"
#include "custom_resources.hpp"
#include "skiff/api/helpers/conditions.hpp"

namespace skiff::controllers {
namespace {

constexpr std::string_view kCleanup = "customresourcecleanup.apiextensions.k8s.io";
constexpr std::int64_t kPage = 500;
constexpr Duration kFinalizerPollPeriod = 500ms;  // at objects that their own finalizers hold

bool has_condition(const Value& definition, std::string_view type, std::string_view status) {
  return api::find_condition(definition["status"], type)["status"].as_string() == status;
}

bool is_cleaned_up_by_us(const api::Object& definition) {
  const auto finalizers = definition.metadata()["finalizers"].items();
  return std::find(finalizers.begin(), finalizers.end(), Value(kCleanup)) != finalizers.end();
}

class CrdController final : public LoopController {
 public:
  explicit CrdController(Context context)
      : LoopController(context), definitions_(informer(resources::kCustomResourceDefinitions)) {}

  std::string_view name() const override { return "customresourcedefinition"; }

  void watch(WorkQueue& queue) override {
    definitions_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (current) return queue.add(current->key());
      // Its names are free now, so requeue CRDs that had a name conflict.
      for (const auto& [key, other] : definitions_.all()) {
        const bool waits = has_condition(other->root(), "NamesAccepted", "False");
        if (waits && (*other)["spec"]["group"] == (*previous)["spec"]["group"]) queue.add(key);
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  UsedNames names_in_use(const api::Object& definition) const;
  Task<Result<Outcome>> clean_up(ObjectPtr definition);
  Task<Result<std::size_t>> remove_objects(CustomResource custom);

  Informer& definitions_;
};

UsedNames CrdController::names_in_use(const api::Object& definition) const {
  UsedNames taken;
  for (const auto& [key, other] : definitions_.all()) {
    const bool same = other->uid() == definition.uid();
    if (!same && (*other)["spec"]["group"] == definition["spec"]["group"]) taken.add(other->root());
  }
  return taken;
}

Task<Result<Outcome>> CrdController::reconcile(NamespacedName key) {
  Outcome outcome;
  const ObjectPtr definition = definitions_.get(key);
  if (!definition) co_return outcome;
  if (definition->deleting()) co_return co_await clean_up(definition);
  const Value& root = definition->root();
  const bool settled = root["spec"]["names"] == root["status"]["acceptedNames"] &&
                       has_condition(root, "Established", "True");
  if (settled) co_return outcome;
  Value status = crd_status(root, names_in_use(*definition), now());
  if (status == root["status"]) co_return outcome;
  SKIFF_CO_TRY(
      const ObjectPtr written,
      co_await update_status(resources::kCustomResourceDefinitions, definition, std::move(status)));
  outcome.wrote(definitions_, *written);
  co_return outcome;
}

// Deletes what there is; returns how many objects remain.
Task<Result<std::size_t>> CrdController::remove_objects(CustomResource custom) {
  std::size_t remain = 0;
  client::ListOptions options;
  options.limit = kPage;
  do {
    SKIFF_CO_TRY(client::List page, co_await context_.client->list(custom.ref, options));
    options.continue_token = std::move(page.continue_token);
    std::vector<Write> writes;
    for (const ObjectPtr& object : page.items) {
      Write write;
      write.type = Write::Type::remove;
      write.ref = custom.ref.at(object->key());
      write.delete_options.uid = object->uid();
      writes.push_back(std::move(write));
    }
    const auto removed = co_await context_.client->batch(std::move(writes));
    for (std::size_t i = 0; i < removed.size(); ++i) {
      const bool held = removed[i] && !(*removed[i])->metadata()["finalizers"].empty();
      const bool failed = !removed[i] && removed[i].error().code != Code::not_found;
      if (held || failed) ++remain;
    }
  } while (!options.continue_token.empty());
  co_return remain;
}

Task<Result<Outcome>> CrdController::clean_up(ObjectPtr definition) {
  Outcome outcome;
  if (!is_cleaned_up_by_us(*definition)) co_return outcome;
  if (const auto custom = custom_resource(definition->root())) {
    SKIFF_CO_TRY(const std::size_t remain, co_await remove_objects(*custom));
    if (remain != 0) {
      outcome.requeue_after = kFinalizerPollPeriod;
      co_return outcome;
    }
  }
  Value next = definition->root();
  Value& finalizers = next.member("metadata").member("finalizers");
  std::erase(finalizers.mutable_items(), Value(kCleanup));
  Ref at = resources::kCustomResourceDefinitions.at("", definition->name());
  const auto written = co_await update(std::move(at), std::move(next));
  if (!written && written.error().code != Code::not_found) co_return written.error();
  outcome.removed(definitions_, *definition);
  co_return outcome;
}

}  // namespace

std::optional<CustomResource> custom_resource(const Value& definition) {
  if (!has_condition(definition, "Established", "True")) return std::nullopt;
  const Value& spec = definition["spec"];
  const Value* chosen = nullptr;
  for (const Value& v : spec["versions"].items()) {
    if (v["served"].as_bool() && (!chosen || v["storage"].as_bool())) chosen = &v;
  }
  if (!chosen) return std::nullopt;
  CustomResource out;
  out.ref.group = spec["group"].as_string();
  out.ref.version = (*chosen)["name"].as_string();
  out.ref.resource = spec["names"]["plural"].as_string();
  out.kind = spec["names"]["kind"].as_string();
  out.namespaced = spec["scope"].as_string() == "Namespaced";
  return out;
}

void UsedNames::add(const Value& definition) {
  const Value& names = definition["status"]["acceptedNames"];
  for (const char* name : {"plural", "singular"}) resources.insert(names[name].as_string());
  for (const Value& name : names["shortNames"].items()) resources.insert(name.as_string());
  for (const char* name : {"kind", "listKind"}) kinds.insert(names[name].as_string());
  resources.erase("");
  kinds.erase("");
}

Value crd_status(const Value& definition, const UsedNames& taken, WallTime now) {
  const Value& desired = definition["spec"]["names"];
  Value status = definition["status"];
  if (!status.is_object()) status = Value::object();
  Value accepted = status["acceptedNames"];
  std::string reason = "NoConflicts";
  std::string message = "no conflicts found";
  const auto refuse = [&](std::string_view cause, const std::string& name) {
    reason = cause;
    message = '"' + name + "\" is already in use";
  };
  const auto take = [&](std::string_view field, const auto& used, std::string_view conflict) {
    const std::string& name = desired[field].as_string();
    const bool mine = accepted[field].as_string() == name;
    if (!mine && used.contains(name)) return refuse(conflict, name);
    accepted.set(field, name);
  };
  take("plural", taken.resources, "PluralConflict");
  take("singular", taken.resources, "SingularConflict");
  take("kind", taken.kinds, "KindConflict");
  take("listKind", taken.kinds, "ListKindConflict");
  bool short_names_free = true;
  for (const Value& name : desired["shortNames"].items()) {
    const auto mine = accepted["shortNames"].items();
    if (std::find(mine.begin(), mine.end(), name) != mine.end()) continue;
    if (!taken.resources.contains(name.as_string())) continue;
    short_names_free = false;
    refuse("ShortNamesConflict", name.as_string());
  }
  for (const char* list : {"shortNames", "categories"}) {
    if (std::string_view(list) == "shortNames" && !short_names_free) continue;
    if (desired.has(list)) {
      accepted.set(list, desired[list]);
    } else {
      accepted.erase(list);
    }
  }
  status.set("acceptedNames", std::move(accepted));
  const bool good = reason == "NoConflicts";
  set_condition(status,
                make_condition("NamesAccepted", good ? "True" : "False", reason, message, now));
  if (good) {
    set_condition(status, make_condition("Established", "True", "InitialNamesAccepted",
                                         "the initial names have been accepted", now));
  } else if (!has_condition(definition, "Established", "True")) {
    set_condition(status, make_condition("Established", "False", "NotAccepted",
                                         "not all names are accepted", now));
  }
  return status;
}

std::unique_ptr<Controller> make_custom_resource_definition(Context context, const Options&) {
  return std::make_unique<CrdController>(context);
}

}  // namespace skiff::controllers
