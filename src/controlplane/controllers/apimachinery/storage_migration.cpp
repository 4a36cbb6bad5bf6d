// The StorageVersionMigration controller (KEP-4192): rewrites every object of a resource in the
// current storage version. Before 1.37, the kind is not built in; configs/storage-migration.yaml
// defines it.
#include "controller.hpp"
#include "custom_resources.hpp"
#include "skiff/api/editors/apiextensions.hpp"
#include "skiff/api/editors/storagemigration.hpp"
#include "skiff/api/feature_gates.hpp"
#include "skiff/api/schema.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

constexpr std::int64_t kMigrationPageSize = 200;

bool is_migration_built_in() { return api::feature_enabled("StorageVersionMigrator"); }

Ref migrations_ref() {
  const char* version = is_migration_built_in() ? "v1" : "v1beta1";
  return {"storagemigration.k8s.io", version, "storageversionmigrations", "", "", ""};
}

// Before 1.37, a CRD with the same fields defines the kind.
using Migration = api::storagemigrationv1::StorageVersionMigration;

// The status of a definition whose objects are all in its storage version.
Document<apiextensionsv1::CustomResourceDefinitionStatus> migrated_status(Crd definition) {
  Document status(definition.status());
  for (const auto version : definition.spec().versions()) {
    if (version.storage())
      status.edit().set_stored_versions(std::vector<std::string>{version.name()});
  }
  return status;
}

class MigrationController final : public LoopController {
 public:
  explicit MigrationController(Context context)
      : LoopController(context, "storage-version-migrator"),
        informers_(context.env, *context.client),
        migrations_(*context.client, informers_.get(migrations_ref())) {
    reconciles(migrations_);
  }

  void start(TaskGroup& group) override {
    if (is_migration_built_in()) return start_once(group);
    definitions_.add_handler([this, &group](const auto&, const auto& current) {
      const Ref& migrations = migrations_.ref();
      if (current->name() == migrations.resource + "." + migrations.group &&
          custom_resource(*current))
        start_once(group);
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  void start_once(TaskGroup& group) {
    if (std::exchange(started_, true)) return;
    client::run_reconciler(context_.env, group, *this, informers_);
    informers_.start(group);
  }
  Task<Result<void>> migrate(api::GroupResource target);
  Task<Result<void>> rewrite_all(Ref collection);

  CachedResource<Crd> definitions_ = resource<Crd>();
  client::InformerFactory informers_;  // separate: the CRD may not be installed
  CachedResource<Migration> migrations_;
  bool started_ = false;
};

Task<Result<Outcome>> MigrationController::reconcile(NamespacedName key) {
  Outcome outcome;
  const auto migration = migrations_.get(key);
  if (!migration || api::is_condition_true(*migration, "Succeeded") ||
      api::is_condition_true(*migration, "Failed"))
    co_return outcome;
  Document status(migration->status());
  const bool running = api::is_condition_true(*migration, "Running");
  if (running) {
    const metav1::GroupResource target = migration->spec().resource();
    const Result<void> done =
        co_await migrate(api::GroupResource{target.group(), target.resource()});
    const Code code = done ? Code::invalid : done.error().code;
    const bool finished =
        code == Code::invalid || code == Code::forbidden || code == Code::bad_request;
    if (!finished) {
      event(*migration, "Warning", "Retrying", done.error().message);
      co_return done.error();
    }
    const std::string condition_type = done ? "Succeeded" : "Failed";
    const std::string message = done ? "" : done.error().message;
    set_condition(status.edit(),
                  {condition_type, "True", "StorageVersionMigration" + condition_type, message},
                  now());
  }
  set_condition(status.edit(),
                {"Running", running ? "False" : "True", "StorageVersionMigrationInProgress", ""},
                now());
  SKIFF_CO_CHECK(co_await migrations_.store_status(migration, std::move(status), &outcome));
  co_return outcome;
}

Task<Result<void>> MigrationController::migrate(api::GroupResource target) {
  // Built-in resources have only one storage version, and key rotation re-encrypts them itself.
  if (api::storage_resource(target.group, target.resource) != nullptr) co_return Result<void>();
  const NamespacedName key{"", target.resource + "." + target.group};
  SKIFF_CO_TRY(const Ptr<Crd> definition, co_await get_live(definitions_, key));
  const auto served = custom_resource(*definition);
  if (!served) {
    co_return Error{Code::invalid, "this cluster does not store the resource " + key.name};
  }
  SKIFF_CO_CHECK(co_await rewrite_all(served->ref));
  // If the CRD has changed meanwhile, this fails with a conflict and the migration is repeated.
  Document status = migrated_status(*definition);
  SKIFF_CO_CHECK(co_await definitions_.uncached().update_status(definition, std::move(status)));
  co_return Result<void>();
}

Task<Result<void>> MigrationController::rewrite_all(Ref collection) {
  client::ListOptions options;
  options.limit = kMigrationPageSize;
  do {
    SKIFF_CO_TRY(client::List page, co_await context_.client->list(collection, options));
    options.continue_token = std::move(page.continue_token);
    std::vector<Write> writes(page.items.size());
    for (std::size_t i = 0; i < writes.size(); ++i) {
      writes[i].type = Write::Type::patch;
      writes[i].ref = collection.at(page.items[i]->key());
      writes[i].object = Value::object();
    }
    SKIFF_CO_CHECK(co_await write_all(context_.client, std::move(writes)));
  } while (!options.continue_token.empty());
  co_return Result<void>();
}

}  // namespace

std::unique_ptr<Controller> make_storage_migration(Context context, const Options&) {
  return std::make_unique<MigrationController>(context);
}

}  // namespace skiff::controllers
