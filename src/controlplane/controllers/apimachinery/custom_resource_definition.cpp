// The CustomResourceDefinition (CRD) controller: accepts names, establishes CRDs, and deletes all
// custom resources before their CRD is removed ("Extend the Kubernetes API with
// CustomResourceDefinitions").
#include "controller.hpp"
#include "custom_resources.hpp"
#include "skiff/api/client/conversion_ca.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/apiextensions.hpp"
#include "skiff/api/helpers/crd_status.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

constexpr std::string_view kCleanupFinalizer = "customresourcecleanup.apiextensions.k8s.io";
constexpr std::int64_t kCleanupPageSize = 500;
constexpr Duration kFinalizerPollPeriod = 500ms;  // while objects wait for their finalizers

using CrdNames = apiextensionsv1::CustomResourceDefinitionNames;
using CrdStatus = apiextensionsv1::CustomResourceDefinitionStatus;

// The names already accepted for the CRDs of a group.
struct NamesInUse {
  using Names = std::set<std::string, std::less<>>;

  void add(CrdNames names) {
    resources.insert({names.plural(), names.singular()});
    for (const auto& name : names.short_names()) resources.insert(name);
    kinds.insert({names.kind(), names.list_kind()});
    resources.erase("");
    kinds.erase("");
  }

  Names resources;  // plural, singular and short names
  Names kinds;      // kinds and list kinds
};

// Sets a CRD's accepted names and the condition NamesAccepted.
void accept_names(api::Editor<CrdStatus> status, Crd definition, const NamesInUse& taken,
                  WallTime now) {
  const CrdNames desired = definition.spec().names();
  const CrdNames previous = definition.status().accepted_names();
  std::string_view conflict;  // the reason of the last conflict
  std::string message = "no conflicts found";
  const auto is_free = [&](const std::string& name, bool already_accepted,
                           const NamesInUse::Names& used, std::string_view reason) {
    if (already_accepted || !used.contains(name)) return true;
    conflict = reason;
    message = '"' + name + "\" is already in use";
    return false;
  };
  const auto may_accept = [&](auto field, const NamesInUse::Names& used, std::string_view reason) {
    return is_free((desired.*field)(), (desired.*field)() == (previous.*field)(), used, reason);
  };
  const auto accepted = status.accepted_names();
  if (may_accept(&CrdNames::plural, taken.resources, "PluralConflict")) {
    accepted.set_plural(desired.plural());
  }
  if (may_accept(&CrdNames::singular, taken.resources, "SingularConflict")) {
    accepted.set_singular(desired.singular());
  }
  bool short_names_free = true;
  for (const auto& name : desired.short_names()) {
    short_names_free &=
        is_free(name, previous.short_names().contains(name), taken.resources, "ShortNamesConflict");
  }
  if (short_names_free) accepted.set_short_names(if_set(desired.short_names()));
  if (may_accept(&CrdNames::kind, taken.kinds, "KindConflict")) accepted.set_kind(desired.kind());
  if (may_accept(&CrdNames::list_kind, taken.kinds, "ListKindConflict")) {
    accepted.set_list_kind(desired.list_kind());
  }
  accepted.set_categories(if_set(desired.categories()));
  if (conflict.empty()) {
    set_condition(status, {"NamesAccepted", "True", "NoConflicts", message}, now);
  } else {
    set_condition(status, {"NamesAccepted", "False", conflict, message}, now);
  }
}

void establish(api::Editor<CrdStatus> status, Crd definition, WallTime now) {
  constexpr const char* kAccepted = "the initial names have been accepted";
  if (api::find_condition(status.view(), "NamesAccepted").status() != "True") {
    set_condition(status, {"Established", "False", "NotAccepted", "not all names are accepted"},
                  now);
  } else if (client::has_invalid_conversion_ca(definition)) {
    set_condition(status,
                  {"Established", "False", "InvalidCABundle",
                   "the caBundle of the conversion webhook has no certificate"},
                  now);
  } else if (api::is_installing(definition)) {
    set_condition(status, {"Established", "True", "InitialNamesAccepted", kAccepted}, now);
  } else {
    set_condition(status, {"Established", "False", api::kCrdInstalling, kAccepted}, now);
  }
}

void report_api_approval(api::Editor<CrdStatus> status, Crd definition, WallTime now) {
  const auto report = [&](const char* value, const char* reason, const std::string& message) {
    set_condition(status, {"KubernetesAPIApprovalPolicyConformant", value, reason, message}, now);
  };
  const std::string text = definition.metadata().annotations()[api::kApiApprovalAnnotation];
  const std::string annotation = "the annotation " + std::string(api::kApiApprovalAnnotation);
  switch (api::api_approval(definition.json())) {
    case api::ApiApproval::not_needed:
      return;
    case api::ApiApproval::missing:
      return report("False", "MissingAnnotation", annotation + " is missing");
    case api::ApiApproval::invalid:
      return report("False", "InvalidAnnotation", annotation + " is not a URL");
    case api::ApiApproval::unapproved:
      return report("False", "UnapprovedAnnotation", "not approved: " + api::to_json(text));
    case api::ApiApproval::approved:
      return report("True", "ApprovedAnnotation", "approved in " + text);
  }
}

// Only a CRD with another finalizer stays long enough to show this.
void report_clean_up(api::Editor<CrdStatus> status, Crd definition, WallTime now) {
  const auto report = [&](const char* reason, const char* message) {
    set_condition(status, {"Terminating", "False", reason, message}, now);
  };
  if (api::shadows_built_in(definition.spec().group(), definition.spec().names().plural())) {
    report("OverlappingBuiltInResource", "the objects belong to a built-in resource");
  } else if (api::is_condition_true(definition, "Established")) {
    report("InstanceDeletionCompleted", "removed all instances");
  } else {
    report("NeverEstablished", "resource was never established");
  }
}

class CrdController final : public LoopController {
 public:
  explicit CrdController(Context context) : LoopController(context, "customresourcedefinition") {
    on_delete(definitions_, [this](Crd definition) { claimed_.erase(definition.uid()); });
    // Some of its names may be free now.
    const auto with_name_conflicts = [this](Crd changed) {
      return all_where(definitions_, [&](Crd other) {
        return other.spec().group() == changed.spec().group() &&
               api::find_condition(other.status(), "NamesAccepted").status() == "False";
      });
    };
    watches<Crd>(with_name_conflicts, [](Crd previous, Crd current) {
      return !current.is_set() || (previous.is_set() && previous.status().accepted_names() !=
                                                            current.status().accepted_names());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  NamesInUse names_in_use(Crd definition) const;
  Task<Result<Outcome>> clean_up(Ptr<Crd> definition);
  Task<Result<std::size_t>> remove_objects(CustomResource custom);

  CachedResource<Crd> definitions_ = reconciles<Crd>();
  // Accepted names that may not have reached the cache yet, by the CRD's UID.
  std::map<std::string, Document<CrdNames>> claimed_;
};

NamesInUse CrdController::names_in_use(Crd definition) const {
  NamesInUse taken;
  for (const auto other : definitions_.all()) {
    if (other->spec().group() == definition.spec().group()) {
      taken.add(other->status().accepted_names());
      if (const auto claim = claimed_.find(other->uid()); claim != claimed_.end()) {
        taken.add(*claim->second);
      }
    }
  }
  return taken;
}

Task<Result<Outcome>> CrdController::reconcile(NamespacedName key) {
  Outcome outcome;
  const auto definition = definitions_.get(key);
  if (!definition) co_return outcome;
  if (definition->deleting()) co_return co_await clean_up(definition);
  claimed_.erase(definition->uid());
  Document status(definition->status());
  const bool established = api::is_condition_true(*definition, "Established");
  if (!established || definition->spec().names() != status->accepted_names()) {
    accept_names(status.edit(), *definition, names_in_use(*definition), now());
    claimed_.emplace(definition->uid(), Document(status->accepted_names()));
  }
  if (!established) establish(status.edit(), *definition, now());
  report_api_approval(status.edit(), *definition, now());
  SKIFF_CO_CHECK(co_await definitions_.store_status(definition, std::move(status), &outcome));
  co_return outcome;
}

// Deletes all objects of the resource, and returns how many remain.
Task<Result<std::size_t>> CrdController::remove_objects(CustomResource custom) {
  std::size_t remaining = 0;
  client::ListOptions options;
  options.limit = kCleanupPageSize;
  do {
    SKIFF_CO_TRY(client::List page, co_await context_.client->list(custom.ref, options));
    options.continue_token = std::move(page.continue_token);
    std::vector<Write> writes;
    for (const ObjectPtr& object : page.items) {
      writes.push_back(delete_write(custom.ref, api::ObjectView(object->root())));
    }
    const auto removed = co_await context_.client->batch(std::move(writes));
    for (std::size_t i = 0; i < removed.size(); ++i) {
      const bool finalizing =
          removed[i] && !api::object_meta((*removed[i])->root()).finalizers().empty();
      const bool failed = !removed[i] && removed[i].error().code != Code::not_found;
      if (finalizing || failed) ++remaining;
    }
  } while (!options.continue_token.empty());
  co_return remaining;
}

Task<Result<Outcome>> CrdController::clean_up(Ptr<Crd> definition) {
  Outcome outcome;
  if (!definition->has_finalizer(kCleanupFinalizer)) co_return outcome;
  // This write is committed after any create that was admitted while the CRD's deletion was being
  // committed, so the list in the next reconciliation has those objects too.
  constexpr std::string_view kInProgress = "InstanceDeletionInProgress";
  if (api::find_condition(definition->status(), "Terminating").reason() != kInProgress) {
    Document status(definition->status());
    set_condition(status.edit(),
                  {"Terminating", "True", kInProgress, "CustomResource deletion is in progress"},
                  now());
    SKIFF_CO_CHECK(co_await definitions_.store_status(definition, std::move(status), &outcome));
    co_return outcome;
  }
  if (const auto custom = custom_resource(*definition)) {
    SKIFF_CO_TRY(const std::size_t remaining, co_await remove_objects(*custom));
    if (remaining != 0) {
      outcome.requeue_after = kFinalizerPollPeriod;
      co_return outcome;
    }
  }
  // An update needs the schemas, which the cache lacks. A newer version is reconciled again.
  SKIFF_CO_TRY(const Ptr<Crd> whole, co_await get_live(definitions_, definition->key()));
  if (!whole || whole->resource_version() != definition->resource_version()) co_return outcome;
  Document<Crd> finished(*whole);
  report_clean_up(finished.edit().status(), *whole, now());
  finished.edit().metadata().finalizers().erase_if(
      [](std::string_view f) { return f == kCleanupFinalizer; });
  const auto updated = co_await definitions_.update(std::move(finished), &outcome, "status");
  if (!updated && updated.error().code != Code::not_found) co_return updated.error();
  co_return outcome;
}

}  // namespace

std::unique_ptr<Controller> make_custom_resource_definition(Context context, const Options&) {
  return std::make_unique<CrdController>(context);
}

}  // namespace skiff::controllers
