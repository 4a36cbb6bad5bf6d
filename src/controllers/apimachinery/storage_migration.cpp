#include "apimachinery/storage_migration.hpp"

#include "custom_resources.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::controllers {
namespace {

constexpr std::int64_t kMigrationPageSize = 200;
const Ref kMigrations{"storagemigration.k8s.io", "v1beta1", "storageversionmigrations", "", "", ""};

// The status of a definition whose objects are all in its storage version.
Value migrated_status(const api::Object& definition) {
  Value status = definition["status"];
  for (const Value& version : definition["spec"]["versions"].items()) {
    if (version["storage"].as_bool()) status.set("storedVersions", Value::array({version["name"]}));
  }
  return status;
}

class MigrationController final : public LoopController {
 public:
  explicit MigrationController(Context context)
      : LoopController(context),
        definitions_(informer(resources::kCustomResourceDefinitions)),
        informers_(context.env, *context.client),
        migrations_(informers_.get(kMigrations)) {}

  std::string_view name() const override { return "storage-version-migrator"; }

  void start(TaskGroup& group) override {
    definitions_.add_handler([this, &group](const ObjectPtr&, const ObjectPtr& now) {
      const bool served = now && now->name() == kMigrations.resource + "." + kMigrations.group &&
                          custom_resource(now->root());
      if (!served || std::exchange(begun_, true)) return;
      client::run_reconciler(context_.env, group, *this, informers_);
      informers_.start(group);
    });
  }

  void watch(WorkQueue& queue) override {
    migrations_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& now) {
      if (now) queue.add(now->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<Result<void>> migrate(std::string group, std::string plural);
  Task<Result<void>> rewrite_all(Ref all);

  Informer& definitions_;
  client::InformerFactory informers_;  // separate: the CRD may not be installed
  Informer& migrations_;
  bool begun_ = false;
};

Task<Result<Outcome>> MigrationController::reconcile(NamespacedName key) {
  Outcome outcome;
  const ObjectPtr migration = migrations_.get(key);
  if (!migration || api::is_condition_true(migration->root(), "Succeeded") ||
      api::is_condition_true(migration->root(), "Failed"))
    co_return outcome;
  Value status = (*migration)["status"];
  const bool running = api::is_condition_true(migration->root(), "Running");
  if (running) {
    const Value& which = (*migration)["spec"]["resource"];
    const Result<void> done =
        co_await migrate(which["group"].as_string(), which["resource"].as_string());
    const Code code = done ? Code::invalid : done.error().code;
    const bool over = code == Code::invalid || code == Code::forbidden || code == Code::bad_request;
    if (!over) {
      event(*migration, "Warning", "Retrying", done.error().message);
      co_return done.error();
    }
    const std::string end = done ? "Succeeded" : "Failed";
    set_condition(status, make_condition(end, "True", "StorageVersionMigration" + end,
                                         done ? "" : done.error().message, now()));
  }
  set_condition(status, make_condition("Running", running ? "False" : "True",
                                       "StorageVersionMigrationInProgress", "", now()));
  SKIFF_CO_TRY(const ObjectPtr written,
               co_await update_status(kMigrations, migration, std::move(status)));
  outcome.wrote(migrations_, *written);
  co_return outcome;
}

Task<Result<void>> MigrationController::migrate(std::string group, std::string plural) {
  // Built-in resources have only one storage version, and key rotation re-encrypts them itself.
  if (api::storage_resource(group, plural) != nullptr) co_return Result<void>();
  const Ref at = resources::kCustomResourceDefinitions.at("", plural + "." + group);
  const auto definition = co_await context_.client->get(at);
  if (!definition && definition.error().code != Code::not_found) co_return definition.error();
  const auto served = definition ? custom_resource((*definition)->root()) : std::nullopt;
  if (!served)
    co_return Error{Code::invalid, "this cluster does not store the resource " + at.name};
  SKIFF_CO_CHECK(co_await rewrite_all(served->ref));
  // A conflict, and so another round, if the definition has changed meanwhile.
  Value status = migrated_status(**definition);
  const auto written =
      co_await update_status(resources::kCustomResourceDefinitions, *definition, std::move(status));
  if (!written) co_return written.error();
  co_return Result<void>();
}

Task<Result<void>> MigrationController::rewrite_all(Ref all) {
  client::ListOptions options;
  options.limit = kMigrationPageSize;
  do {
    SKIFF_CO_TRY(client::List page, co_await context_.client->list(all, options));
    options.continue_token = std::move(page.continue_token);
    std::vector<Write> writes(page.items.size());
    for (std::size_t i = 0; i < writes.size(); ++i) {
      writes[i].type = Write::Type::patch;
      writes[i].ref = all.at(page.items[i]->key());
      writes[i].object = Value::object();
    }
    const auto results = co_await context_.client->batch(std::move(writes));
    for (const auto& result : results) {
      if (!result && result.error().code != Code::not_found) co_return result.error();
    }
  } while (!options.continue_token.empty());
  co_return Result<void>();
}

}  // namespace

std::unique_ptr<Controller> make_storage_migration(Context context, const Options&) {
  return std::make_unique<MigrationController>(context);
}

}  // namespace skiff::controllers
