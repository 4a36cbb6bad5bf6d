// The API Priority and Fairness controller: maintains the default FlowSchemas and
// PriorityLevelConfigurations, and reports whether each FlowSchema's priority level exists.
#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/editors/flowcontrol.hpp"
#include "skiff/api/mandatory_flow_control.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {
namespace {

namespace flowcontrolv1 = api::flowcontrolv1;
using flowcontrolv1::FlowSchema;
using PriorityLevel = flowcontrolv1::PriorityLevelConfiguration;

template <class T>
struct FlowDefault {
  Document<T> object;
  bool mandatory = false;  // always reset; other defaults only until a user takes them over
};
template <class T>
using FlowDefaults = std::map<std::string, FlowDefault<T>>;  // by name

// Controls whether a default object is updated automatically or managed by the user.
constexpr const char* kAutoUpdate = "apf.kubernetes.io/autoupdate-spec";

struct Level {
  std::string_view name;
  int shares;
  int lendable_percent;
  int queues;
  int hand_size;
};

constexpr Level kDefaultLevels[] = {
    {"system", 30, 33, 64, 6},         {"node-high", 40, 25, 64, 6},
    {"leader-election", 10, 0, 16, 4}, {"workload-high", 40, 50, 128, 6},
    {"workload-low", 100, 90, 128, 6}, {"global-default", 20, 50, 128, 6},
};

struct Schema {
  std::string_view name;
  std::string_view level;
  int precedence;
  std::string_view distinguisher;  // "" for none
  std::string_view subjects;       // "Group:a,User:b,Account:namespace/name"
  // Resource rules "verbs groups resources scopes", with ";" between; "" for none. "-" is the core
  // group, "c" in scopes stands for cluster scope.
  std::string_view resources;
  std::string_view paths;  // "verbs urls"; "" for none
};

constexpr std::string_view kAllSubjects = "Group:system:unauthenticated,Group:system:authenticated";
constexpr std::string_view kAll = "* * * c";
constexpr std::string_view kAnyPath = "* *";

constexpr Schema kDefaultSchemas[] = {
    {"probes", "exempt", 2, "", kAllSubjects, "", "get /healthz,/readyz,/livez"},
    {"system-leader-election", "leader-election", 100, "ByUser",
     "User:system:kube-controller-manager,User:system:kube-scheduler,Account:kube-system/*",
     "get,create,update coordination.k8s.io leases n", ""},
    {"system-node-high", "node-high", 400, "ByUser", "Group:system:nodes",
     "* - nodes,nodes/status c;* coordination.k8s.io leases n", ""},
    {"system-nodes", "system", 500, "ByUser", "Group:system:nodes", kAll, kAnyPath},
    {"kube-controller-manager", "workload-high", 800, "ByNamespace",
     "User:system:kube-controller-manager", kAll, kAnyPath},
    {"kube-scheduler", "workload-high", 800, "ByNamespace", "User:system:kube-scheduler", kAll,
     kAnyPath},
    {"kube-system-service-accounts", "workload-high", 900, "ByNamespace", "Account:kube-system/*",
     kAll, kAnyPath},
    {"service-accounts", "workload-low", 9000, "ByUser", "Group:system:serviceaccounts", kAll,
     kAnyPath},
    {"global-default", "global-default", 9900, "ByUser", kAllSubjects, kAll, kAnyPath},
};

// Splits at commas. "-" stands for "".
std::vector<std::string> split_names(std::string_view text) {
  std::vector<std::string> names = split_nonempty<std::string>(text, ",");
  std::ranges::replace(names, std::string("-"), std::string());
  return names;
}

// Returns the editor of the new object's spec.
template <class T>
auto add_default(FlowDefaults<T>& defaults, std::string_view name, bool mandatory) {
  FlowDefault<T>& entry = defaults[std::string(name)];
  entry.mandatory = mandatory;
  entry.object.edit().metadata().set_name(name).annotations().set(kAutoUpdate, "true");
  return entry.object.edit().spec();
}

template <class T>
FlowDefaults<T> mandatory_defaults(const api::SpecsByName& specs) {
  using Spec = decltype(std::declval<T>().spec());
  FlowDefaults<T> out;
  for (const auto& [name, spec] : specs) {
    add_default(out, name, true);
    out[name].object.edit().set_spec(Spec(spec));
  }
  return out;
}

void set_subject(Editor<flowcontrolv1::Subject> subject, std::string_view text) {
  using flowcontrolv1::SubjectKind;
  const std::string_view kind = next_token(text, ':');
  if (kind == "User") {
    subject.set_kind(SubjectKind::kUser).user().set_name(text);
  } else if (kind == "Group") {
    subject.set_kind(SubjectKind::kGroup).group().set_name(text);
  } else {
    const std::string_view ns = next_token(text, '/');
    subject.set_kind(SubjectKind::kServiceAccount)
        .service_account()
        .set_namespace(ns)
        .set_name(text);
  }
}

void set_rules(Editor<flowcontrolv1::PolicyRulesWithSubjects> rules, const Schema& schema) {
  for (const std::string_view text : split_nonempty(schema.subjects, ",")) {
    set_subject(rules.subjects().add(), text);
  }
  for (const std::string_view text : split_nonempty(schema.resources, ";")) {
    const auto fields = split_nonempty(text, " ");
    rules.resource_rules()
        .add()
        .set_verbs(split_names(fields[0]))
        .set_api_groups(split_names(fields[1]))
        .set_resources(split_names(fields[2]))
        .set_cluster_scope(omit_empty(fields[3] == "c"))
        .namespaces()
        .add("*");
  }
  if (schema.paths.empty()) return;
  const auto fields = split_nonempty(schema.paths, " ");
  rules.non_resource_rules()
      .add()
      .set_verbs(split_names(fields[0]))
      .set_non_resource_urls(split_names(fields[1]));
}

// Without the annotation, an object that a user has modified is not updated automatically.
bool is_auto_updated(api::ObjectView present) {
  const auto& annotation = present.annotations()[kAutoUpdate];
  if (annotation == "true" || annotation == "false") return annotation == "true";
  return present.generation() == 1;
}

FlowDefaults<PriorityLevel> default_priority_levels() {
  using flowcontrolv1::LimitResponseType;
  using flowcontrolv1::PriorityLevelEnablement;
  auto out = mandatory_defaults<PriorityLevel>(api::mandatory_priority_level_specs());
  const auto exempt = add_default(out, "exempt", true).set_type(PriorityLevelEnablement::kExempt);
  exempt.exempt().set_nominal_concurrency_shares(0).set_lendable_percent(0);
  for (const Level& level : kDefaultLevels) {
    const auto response = add_default(out, level.name, false)
                              .set_type(PriorityLevelEnablement::kLimited)
                              .limited()
                              .set_nominal_concurrency_shares(level.shares)
                              .set_lendable_percent(level.lendable_percent)
                              .limit_response();
    response.set_type(LimitResponseType::kQueue);
    response.queuing()
        .set_queues(level.queues)
        .set_hand_size(level.hand_size)
        .set_queue_length_limit(50);
  }
  return out;
}

FlowDefaults<FlowSchema> default_flow_schemas() {
  auto out = mandatory_defaults<FlowSchema>(api::mandatory_flow_schema_specs());
  for (const Schema& schema : kDefaultSchemas) {
    const auto spec = add_default(out, schema.name, false);
    spec.set_matching_precedence(schema.precedence);
    spec.priority_level_configuration().set_name(schema.level);
    if (!schema.distinguisher.empty()) {
      spec.distinguisher_method().set_type(
          flowcontrolv1::FlowDistinguisherMethodType::Constant{schema.distinguisher});
    }
    set_rules(spec.rules().add(), schema);
  }
  return out;
}

// Returns the replacement for `present` (unset if it is missing), or nullopt if no change is
// needed.
template <class T>
std::optional<Document<T>> restore_default(const FlowDefault<T>& desired, T present) {
  if (!present.is_set()) return desired.object;
  const bool auto_update = desired.mandatory || is_auto_updated(present);
  const char* annotation = auto_update ? "true" : "false";
  const bool outdated = auto_update && present.spec() != desired.object->spec();
  if (!outdated && present.annotations()[kAutoUpdate] == annotation) return std::nullopt;
  Document<T> out(present);
  out.edit().metadata().annotations().set(kAutoUpdate, annotation);
  if (outdated) out.edit().set_spec(desired.object->spec());
  return out;
}

// The FlowSchema's status, which says whether its priority level exists.
Document<flowcontrolv1::FlowSchemaStatus> flow_schema_status(FlowSchema schema, bool level_exists,
                                                             WallTime now) {
  const std::string message =
      "This FlowSchema references the PriorityLevelConfiguration object named \"" +
      schema.spec().priority_level_configuration().name() +
      (level_exists ? "\" and it exists" : "\" but there is no such object");
  Document status(schema.status());
  set_condition(
      status.edit(),
      {"Dangling", level_exists ? "False" : "True", level_exists ? "Found" : "NotFound", message},
      now);
  return status;
}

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
    SKIFF_CO_CHECK(
        co_await create_or_update(objects, present != nullptr, std::move(*next), outcome));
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
